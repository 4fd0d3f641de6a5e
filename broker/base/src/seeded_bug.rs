//! Seeded bugs: each removes one rule, to show that the tests detect its absence. They are defined
//! in `seeded_bug/list.rs`.
//!
//! A [`BugSet`] is part of the configuration of every pure core and shell, never a global, so
//! models and simulations can run with and without a bug side by side. Without the feature
//! `seeded-bugs` it is zero-sized and always empty, and the compiler removes every branch on it.
//!
//! Use `if cfg.bugs.has(SeededBug::HwIsLeo) { .. }` at the one place where the rule is decided.

mod list;

macro_rules! define_enum {
    ($($(#[$doc:meta])* $number:literal $bug:ident $name:literal {
        rule: $rule:literal, $($catalogue_fields:tt)*
    })*) => {
        /// A bug that removes one rule. The discriminant is its number in the catalogue.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(u8)]
        pub enum SeededBug {
            $($(#[$doc])* $bug = $number,)*
        }

        const _: () = { $(assert!($number < u128::BITS, "`BugSet` has no bit for this bug");)* };

        impl SeededBug {
            /// Every implemented seeded bug.
            pub const ALL: &'static [SeededBug] = &[$(SeededBug::$bug),*];

            /// The name that `--seeded-bug` takes.
            pub const fn name(self) -> &'static str {
                match self {
                    $(SeededBug::$bug => $name,)*
                }
            }

            /// The rule that it removes.
            pub const fn rule(self) -> &'static str {
                match self {
                    $(SeededBug::$bug => $rule,)*
                }
            }
        }
    };
}
crate::with_seeded_bugs!(define_enum);

impl SeededBug {
    /// The id in the catalogue, such as `M01`.
    pub fn id(self) -> String {
        format!("M{:02}", self as u8)
    }

    /// Looks up a bug by name or id (`hw-is-leo`, `M01`).
    pub fn by_name(name: &str) -> Option<SeededBug> {
        Self::ALL.iter().copied().find(|bug| {
            bug.name().eq_ignore_ascii_case(name) || bug.id().eq_ignore_ascii_case(name)
        })
    }
}

/// The enabled seeded bugs. Always empty without the feature `seeded-bugs`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct BugSet {
    #[cfg(feature = "seeded-bugs")]
    bits: u128,
}

impl BugSet {
    /// The empty set.
    pub const NONE: BugSet = BugSet {
        #[cfg(feature = "seeded-bugs")]
        bits: 0,
    };

    /// Whether no bug is enabled.
    #[inline]
    pub const fn is_empty(self) -> bool {
        #[cfg(feature = "seeded-bugs")]
        {
            self.bits == 0
        }
        #[cfg(not(feature = "seeded-bugs"))]
        {
            true
        }
    }

    /// Whether `bug` is enabled.
    #[inline]
    pub const fn has(self, bug: SeededBug) -> bool {
        #[cfg(feature = "seeded-bugs")]
        {
            self.bits & (1 << bug as u8) != 0
        }
        #[cfg(not(feature = "seeded-bugs"))]
        {
            let _ = bug;
            false
        }
    }

    /// Returns this set with `bug` added.
    #[cfg(feature = "seeded-bugs")]
    pub const fn with(self, bug: SeededBug) -> BugSet {
        BugSet {
            bits: self.bits | 1 << bug as u8,
        }
    }
}
