//! The released anomaly types, in their released order.

use checker_analysis::Kind as Product;
use checker_base::CheckError;
use checker_report::glossary::{Term, terms};

use super::definition::{Anomaly, Tag, Tags};
use super::freeze::frozen_enum;

/// `|` joins an anomaly and its variants.
macro_rules! kinds {
    (@freeze $anomaly:expr) => { Anomaly::of($anomaly, &const { Tags::of($anomaly) }) };
    ($($kind:ident $(| $variant:ident)*,)*) => {
        frozen_enum! {
            #[derive(PartialOrd, Ord, Hash)]
            Kind = Product, { $($kind, $($variant,)*)* }
        }

        impl Kind {
            /// Every released type.
            pub const ALL: &'static [Kind] = &[$(Kind::$kind, $(Kind::$variant,)*)*];
        }

        const PRODUCT: &[Product] = &[$(Product::$kind, $(Product::$variant,)*)*];

        static DEFINITIONS: &[Anomaly] = &[$(
            kinds!(@freeze Product::$kind.definition()),
            $(kinds!(@freeze Product::$variant.definition()),)*
        )*];

        /// Every released anomaly, without variants.
        pub const ALL: &[Anomaly] = &[$(kinds!(@freeze Product::$kind.anomaly()),)*];

        /// The released anomalies, the most severe first.
        pub const ANOMALIES: [Term; 74] = terms(&[$(*Product::$kind.anomaly(),)*]);
    };
}

kinds! {
    LostWrite, LostTail, Vanished, LostPartition, InconsistentOffsets, ReplicaDivergence, Duplicate,
    G1a, UnwrittenRead, InvalidOffset, DualLeader, EpochRegression, WrongLogStart, StaleWatermark,
    WatermarkRegression, VisibleAboveWatermark, ReadPastLso, TornTransaction, ZombieWrite,
    DoubleOwnership, ZombieCommit, DoubleConsume, CommittedOffsetRegression, CommittedOffsetOverrun,
    DeletedTopicReturned, SettingForgotten, AnswersMixedUp, SequenceRefused, LateDelivery,
    GoesOnAfterFailedSync, PrecommittedRead, PollSkip, NonmonotonicPoll, IntPollSkip,
    IntNonmonotonicPoll, NonmonotonicSend, IntNonmonotonicSend, IntSendSkip,
    G0 | G0Process | G0Realtime, G1c | G1cProcess | G1cRealtime, ReadSkew, EmptyTransactionGraph,
    NonUniqueWrite, BrokerUnavailable, BrokerExit, Unseen, IncompleteRead, NotRecovered, NotWhole,
    G1b, GSingleItem | GSingleItemProcess | GSingleItemRealtime,
    GNonadjacentItem | GNonadjacentItemProcess | GNonadjacentItemRealtime,
    G2Item | G2ItemProcess | G2ItemRealtime, Internal, FutureRead, DirtyUpdate, LostUpdate,
    IncompatibleOrder, DuplicateElements, ExistsPl1 | ExistsPl2 | ExistsPlSi | ExistsPl299 |
    ExistsPl3 | ExistsSessionPl1 | ExistsSessionPl2 | ExistsSessionSi | ExistsSessionSerializable |
    ExistsStrongPl1 | ExistsStrongPl2 | ExistsStrongSi | ExistsPlSs, WritesBlocked,
    UnprocessedInput, SearchPastLso, WronglyFenced, HangingTransaction, ResurrectedKey, ReaderStuck,
    MissingOutput, DuplicateOutput, ReorderedOutput, UnexpectedOutput, ApplicationFailed,
    ApplicationStalled,
}

impl Kind {
    /// The rw cycle types that polls can show, besides [`Kind::ReadSkew`].
    pub const RW_OF_POLLS: [Kind; 2] = [Kind::GNonadjacentItem, Kind::G2Item];

    /// The type under which findings of a later type are reported where no error can be returned.
    /// It occurs in logs and in lists, and no profile allows it. The finding's details have the
    /// true name as `actual-type`.
    pub const STAND_IN: Kind = Kind::UnwrittenRead;

    pub(super) const fn or_stand_in(kind: Product) -> Kind {
        match Kind::of(kind) {
            Some(kind) => kind,
            None => Kind::STAND_IN,
        }
    }

    /// The type's definition.
    #[must_use]
    pub const fn definition(self) -> &'static Anomaly {
        &DEFINITIONS[self as usize]
    }

    /// The type's name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.definition().name
    }

    /// The file that defines it.
    #[must_use]
    pub const fn file(self) -> &'static str {
        PRODUCT[self as usize].file()
    }

    /// Looks up a released type by name.
    #[must_use]
    pub fn named(name: &str) -> Option<Kind> {
        Kind::of(Product::named(name)?)
    }

    /// The types that a history of Kafka-like logs can show.
    pub fn of_logs() -> impl Iterator<Item = Kind> {
        let all = Kind::ALL.iter().copied();
        all.filter(|kind| kind.definition().logs.is_some())
    }

    /// The types that a list-append history can show.
    pub fn of_lists() -> impl Iterator<Item = Kind> {
        let all = Kind::ALL.iter().copied();
        all.filter(|kind| kind.definition().lists.is_some())
    }

    /// The types with the given tag.
    pub fn tagged(tag: Tag) -> impl Iterator<Item = Kind> {
        Kind::of_logs().filter(move |kind| kind.is(tag))
    }

    /// Whether the type has the given tag.
    #[must_use]
    pub fn is(self, tag: Tag) -> bool {
        Product::from(self).is(tag.into())
    }

    /// Whether it is an anomaly of a user's application, and not of the brokers.
    #[must_use]
    pub fn is_of_application(self) -> bool {
        Product::from(self).is_of_application()
    }

    /// Whether this is an anomaly of logs that jepsen.tests.kafka does not check.
    #[must_use]
    pub fn is_ours(self) -> bool {
        Product::from(self).is_ours()
    }
}

/// The type that the tests treat as one that was added after the release.
#[cfg(test)]
pub(super) const LATER: Product = Product::DualLeader;

impl TryFrom<Product> for Kind {
    type Error = CheckError;

    fn try_from(kind: Product) -> Result<Kind, CheckError> {
        let released = Kind::of(kind);
        #[cfg(test)]
        let released = released.filter(|_| kind != LATER);
        released.ok_or_else(|| {
            CheckError::Usage(format!(
                "the history shows the anomaly `{}`, which `checker::analysis::Kind` lacks: use \
                 `checker::api`",
                kind.name()
            ))
        })
    }
}
