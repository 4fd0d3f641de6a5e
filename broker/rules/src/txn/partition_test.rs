//! The partition's fold against a brute-force reading of the same log.

use proptest::prelude::*;

use super::*;
use crate::txn::aborted::AbortedIndex;

/// A producer's record, or its marker with the decision.
type Entry = (i64, Option<bool>);

fn fold(state: &mut PartitionTransactions, index: &mut AbortedIndex, log: &[Entry], from: usize) {
    for ((id, decision), at) in log.iter().zip(0..).skip(from) {
        let producer = ProducerIdAndEpoch::new(*id, 0);
        let Some(committed) = *decision else {
            state.fold_batch(producer, Offset(at));
            continue;
        };
        let marker = Marker::new(
            producer,
            committed,
            LeaderEpoch(0),
            Some(TransactionNumber(at)),
        );
        state
            .fold_marker(&marker, Offset(at))
            .into_iter()
            .for_each(|it| index.push(it));
    }
}

fn entry() -> impl Strategy<Value = Entry> {
    (0..4_i64, prop::option::of(prop::bool::weighted(0.2)))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    /// Also after the log's prefix is deleted, and the state rebuilt from a snapshot.
    #[test]
    fn a_consumer_skips_exactly_the_aborted_records(
        log in prop::collection::vec(entry(), 1..1500),
        start in any::<prop::sample::Index>(),
        fetch_size in 1..20_i64,
    ) {
        let (start, mut stored) = (start.index(log.len()), Vec::new());
        let (mut whole, mut whole_index) = Default::default();
        fold(&mut whole, &mut whole_index, &log, 0);
        whole.store(Offset(start as i64), &mut stored);
        let mut rebuilt = PartitionTransactions::restore(&mut &stored[..]).unwrap();
        let mut rebuilt_index = AbortedIndex::default();
        fold(&mut rebuilt, &mut rebuilt_index, &log, start);
        prop_assert_eq!(&rebuilt, &whole);

        stored.clear();
        whole_index.advance_start(Offset(start as i64));
        whole_index.store(Offset(start as i64), Offset(i64::MAX), &mut stored);
        let restored_index = AbortedIndex::restore(&stored).unwrap();
        let lso = whole.first_unstable_offset().map_or(log.len(), |at| at.get() as usize);
        for at in (start..lso).filter(|at| log[*at].1.is_none()) {
            let id = log[at].0;
            let committed = log[at..].iter().find_map(|(other, it)| it.filter(|_| *other == id));
            let offset = Offset(at as i64);
            for index in [&whole_index, &rebuilt_index, &restored_index] {
                let listed = index.overlapping(offset, offset.plus(fetch_size));
                let skips = |it: &AbortedTransaction| {
                    it.producer_id.get() == id && it.first_offset <= offset
                };
                prop_assert_eq!(Some(!listed.iter().any(skips)), committed, "offset {}", at);
            }
        }
    }
}

#[test]
fn an_operator_aborts_only_an_open_transaction_of_the_same_epoch() {
    let abort = |epoch| {
        Marker::new(
            ProducerIdAndEpoch::new(7, epoch),
            false,
            LeaderEpoch(0),
            None,
        )
    };
    let mut state = PartitionTransactions::default();
    assert_eq!(
        state.admit_marker(&abort(3)),
        Err(ResponseError::InvalidTxnState)
    );
    state.fold_batch(ProducerIdAndEpoch::new(7, 3), Offset(5));
    assert_eq!(
        state.admit_marker(&abort(2)),
        Err(ResponseError::InvalidProducerEpoch)
    );
    assert_eq!(state.admit_marker(&abort(3)), Ok(None));
}

#[test]
fn a_late_marker_is_recognized_without_the_producers_last_marker() {
    let commit = |epoch, number| {
        let (producer, number) = (ProducerIdAndEpoch::new(7, epoch), TransactionNumber(number));
        Marker::new(producer, true, LeaderEpoch(0), Some(number))
    };
    let mut state = PartitionTransactions::default();
    state.fold_batch(ProducerIdAndEpoch::new(7, 3), Offset(5));
    assert_eq!(state.admit_marker(&commit(2, 8)), Ok(Some(Offset(5))));
    state.note_verified(ProducerId(7), TransactionNumber(9));
    assert_eq!(state.admit_marker(&commit(3, 8)), Ok(Some(Offset(5))));
    assert_eq!(state.admit_marker(&commit(3, 9)), Ok(None));
}
