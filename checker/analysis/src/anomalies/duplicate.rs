//! `duplicate`: one message appears at two or more offsets of its key.
//!
//! Offsets from polls and from acknowledgements both count, so a message acknowledged at one offset
//! and read at another is a duplicate too. In the checker's own dialect, a message may appear twice
//! if the workload sent it twice (`non-unique-write`), or if its producer's epoch was bumped
//! (`epoch-bumped`): a broker cannot deduplicate a retry under a new epoch.

use serde_json::Value as Json;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::facts::Dialect;
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::logs::seen_at;
use crate::lookup::{Confirmed, Listed, Lookup, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "duplicate",
    title: "Duplicates",
    meaning: "One message was seen at more than one offset.",
    cause: "A retry was appended again, because the broker does not deduplicate by producer id and \
            sequence number or lost that state in a leader change. Or a consumer read an \
            uncommitted copy that was later truncated.",
    sketch: "offset 5: A  ·  offset 9: A",
    rank: 80,
    describe: Describe::As("Message {value} of {key} was seen at {count} offsets: {offsets}."),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::RETRIED,
        "an idempotent producer's message is stored once",
        source::KIP_98,
    ),
    exceptions: &[
        rule(
            Allowed::RETRIED,
            "idempotence requires acks=all; without it a retry may be stored again",
            source::IDEMPOTENCE,
        )
        .under(ProfileId::Acks1),
        rule(
            Allowed::Never,
            "the producer waits for no response, so it never retries",
            source::ACKS,
        )
        .under(ProfileId::AtMostOnce),
        rule(Allowed::Never, "no duplicates", source::JEPSEN_KAFKA).under(ProfileId::Jepsen),
    ],
    guarantee: Some(Guarantee::UniqueOffsets),
    tags: &[Tag::Jepsen, Tag::Grave],
    needs: &[Need::Deliveries],
    counted: Counted::Each(
        "message was seen at two offsets",
        "messages were seen at two offsets",
    ),
    picture: Picture::WrongMessage,
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// Finds duplicates.
fn find(context: &Context, findings: &mut Findings) {
    let facts = context.facts;
    for key in &facts.keys {
        // Duplicates are rare, so the log is scanned only if there are any.
        let mut twice: Vec<u32> = (0..key.messages.len() as u32)
            .filter(|&number| {
                let message = &key.messages[number as usize];
                key.is_duplicated(message)
                    && (message.sends < 2 || facts.dialect == Dialect::Jepsen)
            })
            .collect();
        if twice.is_empty() {
            continue;
        }
        twice.sort_by_key(|&number| (key.first(&key.messages[number as usize]), number));
        let mut offsets: Vec<(u32, i64)> = key
            .log
            .entries()
            .filter(|&(_, number)| {
                let message = &key.messages[number as usize];
                key.is_duplicated(message)
            })
            .map(|(index, number)| (number, key.log.offsets.at(index)))
            .collect();
        offsets.sort_unstable();
        for number in twice {
            let from = offsets.partition_point(|&(other, _)| other < number);
            let to = offsets.partition_point(|&(other, _)| other <= number);
            let offsets: Vec<_> = offsets[from..to]
                .iter()
                .map(|&(_, offset)| offset)
                .collect();
            let message = &key.messages[number as usize];
            let claim = context.excuses.of_duplicate(key.key, message, &offsets);
            findings.add(Kind::Duplicate, claim, || {
                Details::new(facts.history)
                    .key(key.key)
                    .value(message.value)
                    .count(offsets.len())
                    .offsets(offsets.clone())
            });
        }
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let seen = raw.message(finding)?;
    let offsets: Vec<i64> = finding.details["offsets"]
        .as_array()
        .map_or_else(Vec::new, |all| {
            all.iter().filter_map(Json::as_i64).collect()
        });
    require(offsets.len() > 1, "it has several offsets")?;
    require(
        offsets.iter().all(|&offset| seen_at(seen, offset)),
        "it was seen at each of them",
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    #[test]
    fn acknowledged_here_and_read_there() {
        let findings = own("
            0 ok send x=1@0 x=2@1
            1 ok poll x:1@0,2@1,1@2
        ");
        let duplicate = &findings.get(Kind::Duplicate).expect("found").listed[0].details();
        assert_eq!(duplicate["value"], json!(1));
        assert_eq!(
            (&duplicate["count"], &duplicate["offsets"]),
            (&json!(2), &json!([0, 2]))
        );
    }

    #[test]
    fn read_by_two_consumers_is_no_duplicate() {
        let findings = own("
            0 ok send x=1@0
            0 ok send y=1@0
            1 ok poll x:1@0 y:1@0
            2 ok poll x:1@0
        ");
        assert!(names(&findings).is_empty());
    }
}
