//! The anomaly types under which findings are grouped. [`Kind::definition`] describes each one.

use crate::list::every_anomaly;

macro_rules! kinds {
    ($($file:ident: $($kind:ident $(= $variant:ident)?),+;)*) => {
        /// An anomaly type. Of two types, the more severe one compares as the lesser.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Kind {
            $($(#[doc = concat!("See `anomalies/", stringify!($file), ".rs`.")] $kind,)+)*
        }

        impl Kind {
            /// Every type, in no order of severity.
            pub const ALL: &'static [Kind] = &[$($(Kind::$kind,)+)*];

            /// The file of `anomalies/` that defines it.
            #[doc(hidden)]
            pub const fn file(self) -> &'static str {
                match self {
                    $($(Kind::$kind)|+ => concat!(stringify!($file), ".rs"),)*
                }
            }
        }
    };
}

every_anomaly!(kinds);
