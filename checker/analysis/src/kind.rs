//! Types of anomaly, as findings are filed under them. What each one is: [`Kind::definition`].

use crate::list::every_anomaly;

macro_rules! kinds {
    ($($file:ident: $($kind:ident $(= $variant:ident)?),+;)*) => {
        /// A type of anomaly, the gravest first.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Kind {
            $($(#[doc = concat!("See `anomalies/", stringify!($file), ".rs`.")] $kind,)+)*
        }

        impl Kind {
            /// Every type.
            pub const ALL: &'static [Kind] = &[$($(Kind::$kind,)+)*];

            /// The file of `anomalies/` that defines it.
            #[must_use]
            pub const fn file(self) -> &'static str {
                match self {
                    $($(Kind::$kind)|+ => concat!(stringify!($file), ".rs"),)*
                }
            }
        }
    };
}

every_anomaly!(kinds);
