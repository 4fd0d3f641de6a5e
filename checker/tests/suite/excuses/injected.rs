//! Whatever a run has switched on, a loss or a wrong read without a reason is reported.

use std::collections::BTreeSet;

use super::cluster::{Cluster, Features, Record};
use super::{excuses, generated, seeds};

/// A defect that hits the second of three fresh records, which no rule lets a broker remove.
struct Defect {
    /// The anomalies that must be reported. Of `a|b`, either will do.
    anomalies: &'static [&'static str],
    needs_acks_all: bool,
    /// Only the final read shows it, so nothing may remove the record before that.
    ends_the_run: bool,
    inject: fn(&mut Cluster, [Record; 3]),
}

const fn defect(
    anomalies: &'static [&'static str],
    inject: fn(&mut Cluster, [Record; 3]),
) -> Defect {
    Defect {
        anomalies,
        needs_acks_all: false,
        ends_the_run: false,
        inject,
    }
}

const fn with_acks_all(defect: Defect) -> Defect {
    Defect {
        needs_acks_all: true,
        ..defect
    }
}

const fn at_the_end(defect: Defect) -> Defect {
    Defect {
        ends_the_run: true,
        ..defect
    }
}

fn lose(cluster: &mut Cluster, record: Record) {
    cluster.log.retain(|it| it.offset != record.offset);
}

fn truncate(cluster: &mut Cluster, record: Record) {
    cluster.log.retain(|it| it.offset < record.offset);
    cluster.end = record.offset;
}

const DEFECTS: &[Defect] = &[
    defect(&["lost-write"], |cluster, [_, victim, _]| {
        lose(cluster, victim);
        cluster.poll();
    }),
    with_acks_all(defect(&["int-poll-skip"], |cluster, [_, victim, _]| {
        let log = cluster.log.clone();
        lose(cluster, victim);
        cluster.poll();
        cluster.log = log;
    })),
    at_the_end(defect(&["vanished"], |cluster, [_, victim, _]| {
        cluster.poll();
        lose(cluster, victim);
    })),
    at_the_end(defect(&["lost-tail"], |cluster, [_, victim, _]| {
        truncate(cluster, victim)
    })),
    defect(
        &["lost-write", "inconsistent-offsets"],
        |cluster, [_, victim, _]| {
            truncate(cluster, victim);
            cluster.send(3);
            cluster.poll();
        },
    ),
    defect(&["wrong-log-start|vanished"], |cluster, [.., next]| {
        cluster.poll();
        cluster.delete_below(next.offset);
    }),
    defect(&["log-start-regression"], |cluster, [.., next]| {
        cluster.request_deletion(next.offset);
        cluster.sample_all();
        cluster.delete_below(next.offset);
    }),
    with_acks_all(defect(&["duplicate"], |cluster, [_, mut copy, _]| {
        (copy.offset, cluster.end) = (cluster.end, cluster.end + 1);
        cluster.log.push(copy);
        cluster.poll();
    })),
    with_acks_all(defect(&["stale-watermark"], |cluster, [_, victim, _]| {
        cluster.report_high_watermark(victim.offset);
    })),
    defect(&["fetch-skip"], |cluster, [first, _, last]| {
        cluster.poll();
        cluster.fetch(first.offset, &[first, last]);
    }),
    defect(&["wrong-fetch"], |cluster, [first, mut victim, last]| {
        cluster.poll();
        victim.value = last.value;
        cluster.fetch(first.offset, &[first, victim]);
    }),
    defect(&["wrong-fetch"], |cluster, [first, victim, last]| {
        cluster.fetch(first.offset, &[first, last, victim]);
    }),
    defect(
        &["visible-above-watermark|stale-watermark"],
        |cluster, [first, victim, _]| {
            cluster.fetch(first.offset, &[first, victim]);
            cluster.report_high_watermark(victim.offset);
        },
    ),
    defect(&["wrong-out-of-range"], |cluster, [_, victim, _]| {
        cluster.sample_all();
        cluster.fetch_out_of_range(victim.offset);
    }),
    defect(
        &["search-skip"],
        |cluster, records @ [first, victim, last]| {
            cluster.poll();
            cluster.fetch(first.offset, &records);
            cluster.search(victim.value, last);
        },
    ),
    defect(&["read-below-log-start"], |cluster, [_, victim, last]| {
        cluster.request_deletion(last.offset);
        cluster.delete_below(last.offset);
        cluster.search(victim.value, victim);
    }),
];

#[test]
fn a_correct_cluster_has_a_reason_for_every_missing_message() {
    let mut used = BTreeSet::new();
    for sample in generated() {
        let verdict = sample.check();
        let messages = verdict.messages.expect("an account");
        let is_right = verdict.anomalies.is_empty() && messages.lost + messages.not_judged == 0;
        assert!(
            is_right,
            "{}: {}\n{}",
            sample.name,
            verdict.sentence,
            sample.text()
        );
        used.extend(excuses(&verdict));
    }
    for excuse in [
        "retention-by-age",
        "retention-by-size",
        "retention-by-a-wrong-clock",
        "compaction",
        "delete-records",
        "unreplicated",
    ] {
        assert!(used.contains(excuse), "no history needed {excuse}");
    }
}

#[test]
fn every_defect_is_reported_whatever_is_switched_on() {
    let mut missed = Vec::new();
    for seed in seeds() {
        let features = Features::numbered(seed);
        for defect in DEFECTS
            .iter()
            .filter(|it| !(it.needs_acks_all && features.acks_1))
        {
            let mut cluster = Cluster::new(seed, features);
            cluster.run(15);
            cluster.poll();
            let records = cluster.send(3).try_into().ok().expect("three records");
            (defect.inject)(&mut cluster, records);
            cluster.sample_all();
            // What follows may bring reasons, which come too late.
            cluster.run(if defect.ends_the_run { 0 } else { 15 });
            let sample = cluster.finish();
            let verdict = sample.check();
            for anomaly in defect.anomalies {
                if !anomaly
                    .split('|')
                    .any(|it| verdict.anomalies.contains_key(it))
                {
                    let path = sample.keep(&format!("{}-{seed}", anomaly.replace('|', "-or-")));
                    missed.push(format!("{}: {}", path.display(), verdict.sentence));
                }
            }
        }
    }
    assert!(missed.is_empty(), "{}", missed.join("\n"));
}
