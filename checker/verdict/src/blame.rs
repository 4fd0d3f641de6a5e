//! Who is to blame for a finding about a user's application, and why.

use checker_analysis::definition::Tag;
use checker_analysis::facts::Facts;
use checker_analysis::{Findings, Kind};
use checker_history::NemesisStep;
use checker_history::application::Destination;
use checker_history::fault_effects::FaultEffect;
use serde::{Deserialize, Serialize};

/// Whose failure an incident of an application or a client library is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Blame {
    /// The history's own clients saw nothing wrong with the brokers that could explain it.
    Application,
    /// They saw the brokers break a promise on which the application relies.
    Broker,
    /// The brokers, a known flaw of the protocol or the set-up could explain it too.
    Open,
    /// It rests on the reports of a client library, and no other client saw anything like it.
    Library,
}

/// The reason for a [`Blame`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Grounds {
    BrokersFailed,
    /// A late EndTxn request may have ended one of the application's transactions (KAFKA-17754).
    LateEndTxn,
    /// The brokers may have applied the offsets of a transaction that was aborted.
    AbortedOffsets,
    /// The application may do this on purpose.
    NoFaultYet,
    /// The brokers had faults, and kept their promises to the history's own clients.
    BrokersHadFaults,
    BrokersHadNone,
    /// No broker has a say in the partition of a record.
    OwnPartitioner,
}

impl Grounds {
    /// A cluster that does not recover explains an exit or a stall, but no wrong output. The
    /// finding showed at the time `shown`.
    pub(crate) fn of(kind: Kind, shown: i64, facts: &Facts, findings: &Findings) -> Self {
        let of_progress = matches!(kind, Kind::ApplicationFailed | Kind::ApplicationStalled);
        let explains = |it: Kind| !it.is_of_application() && (of_progress || !it.is(Tag::Liveness));
        // A stall shows when it begins, but any later fault may have made it last.
        let shown = if kind == Kind::ApplicationStalled {
            i64::MAX
        } else {
            shown
        };
        let steps = || {
            facts
                .history
                .nemesis
                .iter()
                .filter(|it| it.at.time <= shown)
        };
        // The history does not say which transaction version the application uses.
        let may_be_late = kind != Kind::UnexpectedOutput && steps().any(delays_end_txn);
        let destinations = facts.history.destinations();
        let has_transactions = destinations
            .iter()
            .filter(|destination| destination.aggregate.is_none())
            .any(Destination::is_exactly_once);
        match () {
            () if kind == Kind::ScatteredKey => Self::OwnPartitioner,
            () if findings.forbidden().any(|(it, _)| explains(it)) => Self::BrokersFailed,
            () if may_be_late => Self::LateEndTxn,
            () if findings.allowed().any(|(it, _)| it.is(Tag::Loss)) => Self::BrokersFailed,
            () if !of_progress && steps().next().is_none() => Self::NoFaultYet,
            () if kind == Kind::MissingOutput && has_transactions => Self::AbortedOffsets,
            () if steps().all(|it| it.effects().has(FaultEffect::Application)) => {
                Self::BrokersHadNone
            }
            () => Self::BrokersHadFaults,
        }
    }

    pub(crate) fn implicates_brokers(self) -> bool {
        matches!(
            self,
            Self::BrokersFailed | Self::LateEndTxn | Self::AbortedOffsets
        )
    }

    pub(crate) fn blame(self) -> Blame {
        match self {
            Self::BrokersFailed => Blame::Broker,
            Self::LateEndTxn | Self::AbortedOffsets | Self::NoFaultYet => Blame::Open,
            Self::BrokersHadFaults | Self::BrokersHadNone | Self::OwnPartitioner => {
                Blame::Application
            }
        }
    }

    pub(crate) fn sentence(self) -> &'static str {
        match self {
            Self::BrokersHadNone => {
                "The application is to blame: the brokers had no fault, and the harness's own \
                 clients saw no failure that explains this."
            }
            Self::BrokersHadFaults => {
                "The application is probably to blame: under the same faults, the harness's own \
                 clients saw no failure that explains this. A run on another broker rules out a \
                 bug that hits only the application's requests."
            }
            Self::OwnPartitioner => {
                "The application is to blame: its producer chooses the partitions."
            }
            Self::LateEndTxn => {
                "The blame is open: EndTxn requests were delayed or duplicated, and in \
                 transaction version 1 a late one can end a correct application's next \
                 transaction (KAFKA-17754)."
            }
            Self::AbortedOffsets => {
                "The blame is open: a broker that applies the offsets of an aborted transaction \
                 makes a correct application skip inputs too. A run on another broker tells which."
            }
            Self::NoFaultYet => {
                "The blame is open: no fault had begun, so the application may do this on \
                 purpose. If so, its description (--application) must say what it does."
            }
            Self::BrokersFailed => {
                "The broker is to blame: it failed the harness's own clients in this run, so \
                 nothing is proven about the application."
            }
        }
    }
}

/// Whether a step belongs to a fault that can make an EndTxn request arrive late.
pub(crate) fn delays_end_txn(step: &NemesisStep) -> bool {
    ["delay-request", "duplicate-request"].contains(&step.fault.as_str())
        && step.value["wire"]["request"] == "end-txn"
}
