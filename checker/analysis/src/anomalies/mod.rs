//! One file per anomaly, with its [`Anomaly`] definition, analysis, recheck and description.
//! `list.rs` registers them; `docs/dev.md#add-an-anomaly` explains how to add one.

pub(crate) mod shared;

use std::cmp::Ordering;

use checker_base::text::capitalised;
use serde_json::Value as Json;

use crate::definition::{Anomaly, Describe, InLists, ListSearch, Tag};
use crate::kind::Kind;
use crate::list::every_anomaly;
use crate::lookup::cycles;
use crate::promise::source;
use crate::wording::{fields, fill};

macro_rules! definitions {
    (@ $file:ident) => { $file::ANOMALY };
    (@ $file:ident $variant:ident) => { $file::$variant };
    ($($file:ident: $($kind:ident $(= $variant:ident)?),+;)*) => {
        $(mod $file;)*

        /// Every anomaly, without variants.
        pub const ALL: &[Anomaly] = &[$($file::ANOMALY,)*];

        static BY_KIND: &[Anomaly] = &[$($(definitions!(@ $file $($variant)?),)+)*];

        impl Kind {
            /// The definition that the type shares with its variants.
            #[doc(hidden)]
            pub const fn anomaly(self) -> &'static Anomaly {
                match self {
                    $($(Kind::$kind)|+ => &$file::ANOMALY,)*
                }
            }
        }
    };
}

every_anomaly!(definitions);

pub use lost_tail::final_end;

/// The definition for lists that all classes of cycles share.
const CYCLES_OF_LISTS: InLists = InLists {
    under_every_model: None,
    search: ListSearch::Cycles,
    recheck: cycles::of_lists,
};

impl Kind {
    /// The type's definition.
    #[doc(hidden)]
    pub const fn definition(self) -> &'static Anomaly {
        &BY_KIND[self as usize]
    }

    /// The type's name.
    pub const fn name(self) -> &'static str {
        self.definition().name
    }

    /// Looks up a type by name.
    pub fn named(name: &str) -> Option<Kind> {
        Kind::ALL.iter().copied().find(|kind| kind.name() == name)
    }

    /// The types that a history of Kafka-like logs can show. Profiles cover exactly these.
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
    #[doc(hidden)]
    pub fn tagged(tag: Tag) -> impl Iterator<Item = Kind> {
        Kind::of_logs().filter(move |kind| kind.is(tag))
    }

    /// Whether the type has the given tag.
    #[doc(hidden)]
    pub fn is(self, tag: Tag) -> bool {
        let logs = self.definition().logs.as_ref();
        logs.is_some_and(|logs| logs.tags.contains(&tag))
    }

    /// Whether it is an anomaly of a user's application, and not of the brokers.
    pub fn is_of_application(self) -> bool {
        let logs = self.definition().logs.as_ref();
        logs.is_some_and(|logs| logs.promise.source == source::APPLICATION)
    }

    /// Whether this is an anomaly of logs that jepsen.tests.kafka does not check.
    pub fn is_ours(self) -> bool {
        self.definition().logs.is_some() && !self.is(Tag::Jepsen)
    }
}

/// The order of severity. Only the variants of one anomaly share a rank.
impl Ord for Kind {
    fn cmp(&self, other: &Kind) -> Ordering {
        let place = |kind: &Kind| (kind.definition().rank, *kind as usize);
        place(self).cmp(&place(other))
    }
}

impl PartialOrd for Kind {
    fn partial_cmp(&self, other: &Kind) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Describes a witness in one sentence, or field by field if its type is unknown.
pub fn sentence(name: &str, witness: &Json) -> String {
    match Kind::named(name).map(|kind| kind.definition().describe) {
        Some(Describe::As(sentence)) => capitalised(&fill(witness, sentence)),
        Some(Describe::By(describe)) => capitalised(&describe(witness)),
        Some(Describe::Cycle) | None => match witness["cycle"].as_array().map(Vec::as_slice) {
            // Its first operation is also its last.
            Some([_, ring @ ..]) => format!(
                "Operations {} depend on each other in a cycle.",
                crate::wording::few(&ring.into())
            ),
            _ => fields(witness),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definition::Counted;

    #[test]
    fn names_differ_and_are_those_of_their_files() {
        for &kind in Kind::ALL {
            assert_eq!(Kind::named(kind.name()), Some(kind));
            let stem = kind.file().trim_end_matches(".rs").replace('_', "-");
            assert!(kind.name().to_lowercase().contains(&stem), "{kind:?}");
        }
    }

    #[test]
    fn ranks_differ_and_put_safety_before_liveness() {
        let ranks = std::collections::BTreeSet::from_iter(ALL.iter().map(|it| it.rank));
        assert_eq!(ranks.len(), ALL.len());
        let mut kinds = Kind::ALL.to_vec();
        kinds.sort();
        assert!(kinds.is_sorted_by_key(|kind| kind.is(Tag::Liveness)));
    }

    #[test]
    fn no_definition_keeps_a_blank_of_its_base() {
        for it in ALL {
            let texts = [it.name, it.title, it.meaning, it.cause, it.sketch];
            assert!(it.rank > 0 && !texts.contains(&""), "{it:?}");
            let counted = it.logs.map(|logs| logs.counted);
            assert!(!matches!(counted, Some(Counted::Once(""))), "{it:?}");
        }
    }

    #[test]
    fn every_file_is_in_the_list() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/src/anomalies");
        for entry in std::fs::read_dir(folder).unwrap() {
            let file = entry.unwrap().file_name().into_string().unwrap();
            let listed = Kind::ALL.iter().any(|kind| kind.file() == file);
            assert!(
                listed || file == "mod.rs" || !file.ends_with(".rs"),
                "{file} needs its line in list.rs"
            );
        }
    }
}
