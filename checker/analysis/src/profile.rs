//! Profiles: which anomalies a configuration allows, and why, with a source for each rule.
//!
//! A profile is a table over all anomaly types, built from their definitions. The base table is
//! `safe`: the guarantees for idempotent producers with acks=all and min.insync.replicas of at
//! least 2. Each anomaly lists where other profiles differ. `jepsen` allows exactly what
//! jepsen.tests.kafka allows.

mod rulings;

use std::sync::{Arc, LazyLock};

use checker_base::{CheckError, Options, SubVia};
use checker_history::{Acks, History};

use crate::definition::Tag;
use crate::evidence::timeouts::stated_recovery_limit;
use crate::excuses::replication::Risks;
use crate::facts::{Dialect, Facts};
use crate::kind::Kind;
use crate::models;
use crate::promise::{ProfileId, source};
use crate::timeline::Timeline;

pub use crate::evidence::settings::elects_uncleanly;
pub use crate::promise::Allowed;

/// Every profile.
pub static PROFILES: &[Profile] = &[
    Profile {
        name: "safe",
        says: "acks=all, min.insync.replicas >= 2, idempotent producers",
        id: ProfileId::Safe,
    },
    Profile {
        name: "acks1",
        says: "acks=1: messages that only the leader had may be lost in a leader change",
        id: ProfileId::Acks1,
    },
    Profile {
        name: "at-most-once",
        says: "acks=0: any message that no consumer has polled may be lost",
        id: ProfileId::AtMostOnce,
    },
    Profile {
        name: "one-copy",
        says: "acks=all, min.insync.replicas = 1: messages that only one broker had may be lost \
               with its disk",
        id: ProfileId::OneCopy,
    },
    Profile {
        name: "txn",
        says: "transactions, with read_committed consumers",
        id: ProfileId::Txn,
    },
    Profile {
        name: "jepsen",
        says: "exactly what jepsen.tests.kafka allows, by its definitions",
        id: ProfileId::Jepsen,
    },
];

/// The guarantee to cite for clauses that only give the reason for an exception.
static PROMISES: &[(Allowed, &str, &str)] = &[
    (
        Allowed::REBALANCED,
        "a consumer continues where it stopped, or at the committed offset after a rebalance",
        source::GROUPS,
    ),
    (
        Allowed::NotIsolated,
        "write-read dependencies alone never form a cycle",
        source::G1C,
    ),
    (
        Allowed::UnlessStrictReads,
        "polls see all partitions at one point in time",
        "required by --strict-reads; Kafka does not promise it",
    ),
];

/// The clauses by profile and type, built from the definitions; `None` for types that logs cannot
/// show.
static CLAUSES: LazyLock<Vec<Vec<Option<Clause>>>> = LazyLock::new(|| {
    let clause = |profile: &Profile, kind: Kind| {
        let logs = kind.definition().logs?;
        let own = logs.exceptions.iter().find(|(id, _)| *id == profile.id);
        let rule = own.map_or(logs.promise, |&(_, rule)| rule);
        Some(Clause {
            kind,
            allowed: rule.allowed,
            why: rule.why,
            source: rule.source,
        })
    };
    let table = |profile| {
        Kind::ALL
            .iter()
            .map(|&kind| clause(profile, kind))
            .collect()
    };
    PROFILES.iter().map(table).collect()
});

/// The prefix, in a verdict, of a clause about behaviour that the protocol itself permits.
pub const PROTOCOL: &str = "permitted by the protocol";

/// One row of a profile.
#[derive(Clone, Copy, Debug)]
pub struct Clause {
    /// The type.
    pub kind: Kind,
    /// Whether it is allowed.
    pub allowed: Allowed,
    /// The guarantee, or the reason why there is none.
    pub why: &'static str,
    /// The document that states it.
    pub source: &'static str,
}

/// A named table of clauses.
#[derive(Clone, Copy, Debug)]
pub struct Profile {
    /// Its name.
    pub name: &'static str,
    /// A description of the runs that it is meant for.
    pub says: &'static str,
    id: ProfileId,
}

impl Profile {
    /// Whether the profile checks a type. `jepsen` checks only those of jepsen.tests.kafka.
    pub fn judges(&self, kind: Kind) -> bool {
        self.id != ProfileId::Jepsen || !kind.is_ours()
    }

    /// The clause for a type.
    pub fn clause(&self, kind: Kind) -> &'static Clause {
        CLAUSES[self.id as usize][kind as usize]
            .as_ref()
            .expect("profiles are asked about anomalies of logs alone")
    }

    /// The clause that a finding violates, or that allows it, with its source. If the profile has
    /// an exception that does not apply, it is mentioned after the guarantee.
    pub fn explain(&self, kind: Kind, allowed: bool) -> String {
        let clause = self.clause(kind);
        if allowed || clause.allowed == Allowed::Never {
            return format!("{} ({})", clause.why, clause.source);
        }
        let base = PROFILES[ProfileId::Safe as usize].clause(kind);
        let promise = PROMISES.iter().find(|one| one.0 == base.allowed);
        let (why, source) = promise.map_or((base.why, base.source), |one| (one.1, one.2));
        if base.why == clause.why {
            return format!("{why} ({source})");
        }
        let excuse = match clause.allowed {
            Allowed::BEFORE_KIP_890 => {
                "permitted by the protocol only before KIP-890, where an earlier transaction's \
                 EndTxn request may have arrived late"
            }
            other => other.says(),
        };
        format!("{why} ({source}); {excuse}")
    }

    /// The profile of that name.
    ///
    /// # Errors
    /// [`CheckError::Usage`] with the nearest name.
    pub fn named(name: &str) -> Result<&'static Profile, CheckError> {
        PROFILES
            .iter()
            .find(|profile| profile.name == name)
            .ok_or_else(|| {
                let names: Vec<_> = PROFILES.iter().map(|profile| profile.name).collect();
                CheckError::Usage(checker_base::suggest::unknown("profile", name, &names))
            })
    }

    /// The profile that a history names, or that fits its settings; `safe` if it has none. Profiles
    /// that excuse a broker (`one-copy`, `txn`) must be named explicitly. Otherwise the findings
    /// that they would allow are reported, with a note.
    pub fn fitting(history: &History) -> &'static Profile {
        let name = history.config.get("profile").and_then(|name| name.as_str());
        if let Some(named) = name.and_then(|name| Profile::named(name).ok()) {
            return named;
        }
        let id = match history.acks() {
            Some(Acks::Nobody) => ProfileId::AtMostOnce,
            Some(Acks::Leader) => ProfileId::Acks1,
            Some(Acks::All) | None => ProfileId::Safe,
        };
        &PROFILES[id as usize]
    }
}

/// A profile applied to one history. Decides whether each finding is allowed.
#[derive(Clone, Debug)]
pub struct AppliedProfile {
    /// The profile.
    pub profile: &'static Profile,
    /// The producers' `acks`, from the run's settings or else from the profile.
    pub acks: Acks,
    subscribed: bool,
    ww_deps: bool,
    idempotent: bool,
    reads_uncommitted: bool,
    strict_reads: bool,
    before_kip_890: bool,
    always_forbidden: Vec<Kind>,
    /// For the profiles that allow losses. Without it, any election or crash may be yet to be seen.
    risks: Option<Arc<Risks>>,
    /// The timeline from which `risks` come. The facts of the same history share it.
    timeline: Option<Arc<Timeline>>,
    compacts: bool,
}

impl AppliedProfile {
    /// Evaluates the profile's conditions from the history and the options.
    ///
    /// # Errors
    /// [`CheckError::Usage`] for a profile or type that does not exist.
    pub fn new(history: &History, options: &Options) -> Result<AppliedProfile, CheckError> {
        let profile = match options.profile.as_str() {
            "" => Profile::fitting(history),
            name => Profile::named(name)?,
        };
        let always_forbidden = options
            .anomalies
            .iter()
            .map(|name| match Kind::named(name) {
                Some(kind) => Ok(vec![kind]),
                // Elle's umbrella names, such as G1.
                None => models::anomaly(name).map(|anomaly| {
                    let all = models::implying(&[anomaly].into()).into_iter();
                    let kinds = all.filter_map(Kind::named);
                    kinds.filter(|kind| profile.judges(*kind)).collect()
                }),
            });
        let always_forbidden: Vec<Vec<Kind>> = always_forbidden.collect::<Result<_, _>>()?;
        let always_forbidden = always_forbidden.concat();
        if let Some(kind) = always_forbidden.iter().find(|kind| !profile.judges(**kind)) {
            return Err(CheckError::Usage(format!(
                "`{}` is not checked under --profile jepsen, which checks only what \
                 jepsen.tests.kafka does: omit --profile, or omit this type",
                kind.name()
            )));
        }
        let acks = history.acks().unwrap_or(match profile.id {
            ProfileId::AtMostOnce => Acks::Nobody,
            ProfileId::Acks1 => Acks::Leader,
            ProfileId::Safe | ProfileId::OneCopy | ProfileId::Txn | ProfileId::Jepsen => Acks::All,
        });
        let applied = AppliedProfile {
            profile,
            acks,
            subscribed: subscribed(history, options),
            ww_deps: options.ww_deps,
            idempotent: crate::facts::idempotent(history, acks),
            reads_uncommitted: history.reads_uncommitted(),
            strict_reads: options.strict_reads,
            before_kip_890: before_kip_890(history),
            always_forbidden,
            risks: None,
            timeline: None,
            compacts: history.compacts() && !history.has_record_keys(),
        };
        Ok(match profile.id {
            ProfileId::Safe | ProfileId::Txn | ProfileId::Jepsen => applied,
            _ => applied.with_risks(history, options),
        })
    }

    /// These profiles allow losses only where the run's faults and elections explain them.
    fn with_risks(mut self, history: &History, options: &Options) -> AppliedProfile {
        let timeline = Arc::new(Timeline::of(history));
        let limit = stated_recovery_limit(history, options);
        self.risks = Some(Arc::new(Risks::of(history, &timeline, limit)));
        self.timeline = Some(timeline);
        self
    }

    /// Adapts the profile to a run in progress, where a leader change may be observed only later.
    pub fn while_it_runs(mut self) -> AppliedProfile {
        self.risks = None;
        self.timeline = None;
        self
    }

    /// Whether the protocol itself may abort a transaction that is then reported as committed, so
    /// that messages which were never delivered may be missing.
    pub fn excuses_aborts(&self) -> bool {
        self.before_kip_890 && self.profile.id == ProfileId::Txn
    }

    /// Whether compaction may explain findings of that type, because the history does not record
    /// which records share a record key.
    pub fn may_be_compacted(&self, kind: Kind) -> bool {
        self.compacts && kind.is(Tag::Compaction) && self.profile.id != ProfileId::Jepsen
    }

    /// Like [`Profile::explain`], but cites `--anomalies` if that is why the type is forbidden.
    pub fn explain(&self, kind: Kind, allowed: bool) -> String {
        if !allowed && self.always_forbidden.contains(&kind) {
            "--anomalies forbids it, regardless of the profile".to_owned()
        } else {
            self.profile.explain(kind, allowed)
        }
    }
}

/// Whether the run's settings show that the epoch is not bumped for each transaction (KIP-890).
pub fn before_kip_890(history: &History) -> bool {
    let version = history.config.get("transaction-version");
    version
        .and_then(serde_json::Value::as_u64)
        .is_some_and(|version| version < 2)
}

/// Whether consumers used subscribe, judging by the options, the settings, or their operations.
fn subscribed(history: &History, options: &Options) -> bool {
    if !options.sub_via.is_empty() {
        return options.sub_via.contains(&SubVia::Subscribe);
    }
    match history.config.get("sub-via") {
        Some(via) => via.to_string().contains("subscribe") || history.has_members(),
        None => history
            .ops()
            .iter()
            .any(|op| op.function == checker_history::Function::Subscribe),
    }
}

impl Dialect {
    /// The dialect that a profile uses.
    pub fn of(applied: &AppliedProfile) -> Dialect {
        if applied.profile.id == ProfileId::Jepsen {
            Dialect::Jepsen
        } else {
            Dialect::Own
        }
    }
}

impl<'h> Facts<'h> {
    /// Derives the facts for a profile: in its dialect, and with its `acks` if the history has
    /// none.
    pub fn judged_by(history: &'h History, applied: &AppliedProfile) -> Facts<'h> {
        let timeline = applied.timeline.clone();
        let timeline = timeline.unwrap_or_else(|| Arc::new(Timeline::of(history)));
        let mut facts = Facts::with_timeline(history, Dialect::of(applied), timeline);
        facts.acks = applied.acks;
        facts.excuses_aborts = applied.excuses_aborts();
        facts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::Facts;
    use crate::testing;

    #[test]
    fn every_profile_has_one_row_for_every_type() {
        for (at, profile) in PROFILES.iter().enumerate() {
            assert_eq!(profile.id as usize, at);
            for kind in Kind::of_logs() {
                let exceptions = kind.definition().logs.unwrap().exceptions.iter();
                let own = exceptions.filter(|(id, _)| *id == profile.id).count();
                assert!(
                    own <= usize::from(profile.id != ProfileId::Safe),
                    "{kind:?}"
                );
                let clause = profile.clause(kind);
                assert!(!clause.why.is_empty() && !clause.source.is_empty());
            }
        }
    }

    /// The types that a profile forbids in a script.
    fn forbidden(profile: &str, text: &str) -> Vec<&'static str> {
        let history = checker_history::script::script(text);
        let options = Options::default().with_profile(profile);
        let applied = AppliedProfile::new(&history, &options).expect("it exists");
        let facts = Facts::judged_by(&history, &applied);
        testing::names(&crate::run(&facts, &applied, &options).0)
    }

    fn forbidden_at_acks_1(text: &str) -> Vec<&'static str> {
        forbidden("acks1", text)
    }

    #[test]
    fn the_consequences_of_an_excused_loss_are_excused() {
        // The second transaction was aborted by a delayed end of the first (KAFKA-17754).
        let version = |version: u8| {
            format!(
                r#"{{"process":"sampler","type":"ok","f":"config","value":{{"transaction-version":{version}}}}}"#
            )
        };
        let aborted = r#"
            0 ok txn x=1@0
            {"process":0,"type":"fail","f":"txn","value":[["send","y",1]],"unanswered":["EndTxn"]}
            0 ok txn x=2@2
            0 ok txn x=3@4
            1 ok poll x:1@0,3@4
            2 ok poll x:1@0
            2 ok poll x:3@4
        "#;
        let forbidden_at = |of: u8| forbidden("txn", &format!("{}{aborted}", version(of)));
        assert_eq!(forbidden_at(1), ["lost-write"; 0]);
        assert_eq!(
            forbidden_at(2),
            ["lost-write", "poll-skip", "int-poll-skip"]
        );

        // A consumer that is ahead of the truncated log resets its position.
        let truncated = "
            0 ok send x=1@0 x=2@1
            1 ok poll x:1@0,2@1
            sample x hw=2 epoch=1 leader=1 asked=1
            sample x hw=1 epoch=2 leader=2 asked=2
            1 ok poll x:1@0
            sample x hw=1 epoch=2 leader=2 asked=2
        ";
        assert_eq!(forbidden("one-copy", truncated), [""; 0]);
        let same_leader = truncated.replace("epoch=2 leader=2 asked=2", "epoch=0");
        let same_leader = same_leader.replace("epoch=1", "epoch=0");
        let found = forbidden("one-copy", &same_leader);
        assert!(found.contains(&"nonmonotonic-poll"), "{found:?}");
    }

    #[test]
    fn only_an_unanswered_end_txn_of_the_same_epoch_excuses_an_aborted_read() {
        let found = |unanswered: &str, epoch: u8| {
            let text = format!(
                r#"{{"process":"sampler","type":"ok","f":"config","value":{{"transaction-version":1}}}}
                {{"process":0,"type":"ok","f":"txn","value":[["send","x",[0,1]]],"producer":[7,0],"unanswered":[{unanswered}]}}
                {{"process":0,"type":"fail","f":"txn","value":[["send","x",[2,2]]],"producer":[7,{epoch}]}}
                1 ok poll x:1@0,2@2"#
            );
            forbidden("txn", &text)
        };
        assert_eq!(found(r#""EndTxn""#, 0), [""; 0]);
        assert_eq!(found(r#""EndTxn""#, 1), ["G1a"]);
        assert_eq!(found(r#""Produce""#, 0), ["G1a"]);
        assert_eq!(found("", 0), ["G1a"]);
    }

    #[test]
    fn at_acks_1_messages_may_be_sent_again_behind_later_ones() {
        let sent_again = "
            0 ok send x=1@1 x=2@0
            1 ok poll x:2@0,1@1
            sample x hw=2 epoch=0
        ";
        assert_eq!(forbidden_at_acks_1(sent_again), [""; 0]);
        assert_eq!(forbidden("safe", sent_again), ["int-nonmonotonic-send"]);
    }

    #[test]
    fn at_acks_1_an_election_excuses_undelivered_messages() {
        // The first leader was never sampled, but a new log starts at epoch 0.
        let replaced = "
            0 ok send x=1@0
            0 ok send x=2@0
            1 ok poll x:2@0
            sample x hw=1 epoch=1
        ";
        assert_eq!(forbidden_at_acks_1(replaced), [""; 0]);
        let same_leader = replaced.replace("epoch=1", "epoch=0");
        let found = forbidden_at_acks_1(&same_leader);
        assert!(found.contains(&"inconsistent-offsets"), "{found:?}");
        let delivered = format!("{replaced}\n2 ok poll x:1@0");
        assert_eq!(
            forbidden_at_acks_1(&delivered),
            ["inconsistent-offsets", "nonmonotonic-send"]
        );
    }

    #[test]
    fn an_unknown_profile_is_a_usage_error_with_the_nearest_name() {
        let error = Profile::named("save").expect_err("there is none");
        assert!(error.to_string().contains("`safe`"), "{error}");
        assert_eq!(error.exit_code(), 64);
    }
}
