//! The coordinator's responses in single states. `broker-model` covers the orders of events.

use ResponseError::{InvalidTransactionTimeout, InvalidTxnState, ProducerFenced};
use TransactionVersion::V2;

use super::*;

fn turn(seconds: u64, config: &TransactionConfig) -> Turn<'_> {
    let now = Duration::from_secs(seconds);
    Turn::new(
        now,
        now.as_millis() as i64,
        LeaderEpoch(1),
        config,
        BugSet::NONE,
    )
}

fn init(
    state: &mut Coordinator,
    id: &str,
    timeout_ms: i32,
    turn: &Turn,
) -> Outcome<ProducerIdAndEpoch> {
    state.init_producer_id(id, timeout_ms, None, &mut Some(ProducerId(7)), turn)
}

#[test]
fn end_txn_of_version_2_follows_kafkas_table() {
    let config = TransactionConfig::default();
    let turn = turn(0, &config);
    let (retry, current) = (ProducerIdAndEpoch::new(7, 0), ProducerIdAndEpoch::new(7, 1));
    let (same, bumped, invalid) = (Ok(1), Ok(2), Err(InvalidTxnState));
    for (state, expected) in [
        (
            State::Empty,
            [Err(ProducerFenced), bumped, Err(ProducerFenced), invalid],
        ),
        (State::Complete(false), [same, bumped, invalid, invalid]),
        (State::Complete(true), [invalid, bumped, same, invalid]),
    ] {
        let mut before = Coordinator::restore([], 1 << 20, &turn).unwrap();
        init(&mut before, "id", 1000, &turn).unwrap();
        before.update("id", &turn, |txn| {
            (txn.state, txn.producer, txn.previous) = (state, current, Some(retry));
        });
        let requests = [
            (false, retry),
            (false, current),
            (true, retry),
            (true, current),
        ];
        let epochs = requests.map(|(commit, producer)| {
            let ended = before
                .clone()
                .end("id", producer, commit, V2, &mut None, &turn);
            ended.map(|next| next.epoch.get())
        });
        assert_eq!(epochs, expected, "{state:?}");
    }
}

#[test]
fn timeouts_and_memory_are_bounded() {
    let config = TransactionConfig::default();
    let mut state = Coordinator::restore([], 8000, &turn(0, &config)).unwrap();
    for timeout_ms in [-1, 0, 900_001, i32::MAX] {
        assert_eq!(
            init(&mut state, "a", timeout_ms, &turn(0, &config)),
            Err(InvalidTransactionTimeout)
        );
    }
    let refused =
        (0..100).find_map(|id| init(&mut state, &id.to_string(), 1, &turn(0, &config)).err());
    assert_eq!(refused, Some(ResponseError::ThrottlingQuotaExceeded));
    assert!(
        init(&mut state, "0", 1, &turn(899, &config)).is_ok(),
        "an existing id"
    );
    assert!(init(&mut state, "new", 1, &turn(899, &config)).is_err());
    assert!(init(&mut state, "new", 1, &turn(900, &config)).is_ok());
    assert!(
        state.get("0").is_some() && state.get("1").is_none(),
        "the longest idle is deleted"
    );

    let later = turn(900 + config.id_expiration.as_secs(), &config);
    state.tick(&later);
    assert_eq!((state.iter().count(), state.size), (0, 0));
    let records = state.take_records(&MetadataImage::default(), &later);
    assert!(!records.is_empty() && records.iter().all(|(_, value)| value.is_none()));
}

#[test]
fn after_a_timeout_version_2_cannot_commit_but_may_abort_and_continue() {
    let config = TransactionConfig::default();
    let (start, later) = (turn(0, &config), turn(1, &config));
    let mut state = Coordinator::restore([], 1 << 20, &start).unwrap();
    let producer = init(&mut state, "id", 1000, &start).unwrap();
    state
        .add_partitions("id", producer, &[], V2, &start)
        .unwrap();
    state.tick(&later);
    let ended =
        [true, false].map(|commit| state.end("id", producer, commit, V2, &mut None, &later));
    assert_eq!(
        ended,
        [Err(ProducerFenced), Ok(ProducerIdAndEpoch::new(7, 1))]
    );
}
