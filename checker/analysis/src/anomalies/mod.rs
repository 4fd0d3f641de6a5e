//! One file an anomaly: its [`Anomaly`], its analysis, its second look and its wording. `list.rs`
//! registers them; `docs/dev/add-an-anomaly.md` says how to add one.

use serde_json::Value as Json;

use crate::definition::{Anomaly, Tag};
use crate::kind::Kind;
use crate::list::every_anomaly;
use crate::wording::{capital, fields};

macro_rules! definitions {
    (@ $file:ident) => { $file::ANOMALY };
    (@ $file:ident $variant:ident) => { $file::$variant };
    ($($file:ident: $($kind:ident $(= $variant:ident)?),+;)*) => {
        $(mod $file;)*

        /// Every anomaly, without variants.
        pub const ALL: &[Anomaly] = &[$($file::ANOMALY,)*];

        static BY_KIND: &[Anomaly] = &[$($(definitions!(@ $file $($variant)?),)+)*];
    };
}

every_anomaly!(definitions);

pub use lost_tail::final_end;

impl Kind {
    /// Types of cycles that polls can show beside [`Kind::ReadSkew`].
    pub const RW_OF_POLLS: [Kind; 2] = [Kind::GNonadjacentItem, Kind::G2Item];

    /// All that is known of it.
    #[must_use]
    pub const fn definition(self) -> &'static Anomaly {
        &BY_KIND[self as usize]
    }

    /// Its name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.definition().name
    }

    /// The type of that name.
    #[must_use]
    pub fn named(name: &str) -> Option<Kind> {
        Kind::ALL.iter().copied().find(|kind| kind.name() == name)
    }

    /// Types that a history of Kafka-like logs can show: those of which profiles speak.
    pub fn of_logs() -> impl Iterator<Item = Kind> {
        let all = Kind::ALL.iter().copied();
        all.filter(|kind| kind.definition().logs.is_some())
    }

    /// Types that a history of lists can show.
    pub fn of_lists() -> impl Iterator<Item = Kind> {
        let all = Kind::ALL.iter().copied();
        all.filter(|kind| kind.definition().lists.is_some())
    }

    /// Types with that tag.
    pub fn tagged(tag: Tag) -> impl Iterator<Item = Kind> {
        Kind::of_logs().filter(move |kind| kind.is(tag))
    }

    /// Whether it has that tag.
    #[must_use]
    pub fn is(self, tag: Tag) -> bool {
        let logs = self.definition().logs.as_ref();
        logs.is_some_and(|logs| logs.tags.contains(&tag))
    }

    /// Whether jepsen.tests.kafka does not know it.
    #[must_use]
    pub fn is_ours(self) -> bool {
        self.definition().logs.is_some() && !self.is(Tag::Jepsen)
    }
}

/// One witness in one sentence; field by field where its type has no wording, or is unknown.
#[must_use]
pub fn sentence(name: &str, witness: &Json) -> String {
    match Kind::named(name).and_then(|kind| kind.definition().describe) {
        Some(describe) => capital(&describe(witness)),
        None => fields(witness),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_differ_and_are_those_of_their_files() {
        for &kind in Kind::ALL {
            assert_eq!(Kind::named(kind.name()), Some(kind));
            let stem = kind.file().trim_end_matches(".rs").replace('_', "-");
            assert!(kind.name().to_lowercase().contains(&stem), "{kind:?}");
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
