//! Expands the list of fault kinds into modules, enums and their dispatch.

use crate::clients::Client;
use crate::clock::Skew;
use crate::node::{Listener, NodeId};
use crate::reassignment::Reassignment;
use crate::shape::{Shape, Target};

/// The parent module describes the syntax.
macro_rules! register {
    ($(
        $(#[$doc:meta])*
        $kind:ident $(in $file:ident)? = $($definition:ident)::+
        $(=> $action:ident { $($(#[$attribute:meta])* $field:ident: $type:ty),* $(,)? })?;
    )+) => {
        $($(mod $file;)?)+

        /// A kind of fault, as named by `--nemesis`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        #[non_exhaustive]
        pub enum FaultKind {
            $($(#[$doc])* $kind,)+
        }

        impl FaultKind {
            pub(crate) const REGISTERED: &[Self] = &[$(Self::$kind),+];

            pub(crate) fn definition(self) -> &'static Definition {
                match self {
                    $(Self::$kind => &$($file::)?$($definition)::+,)+
                }
            }
        }

        /// What a fault does. Its target is a role, which is resolved to a node when the fault
        /// starts.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(tag = "kind", rename_all = "kebab-case", rename_all_fields = "kebab-case")]
        #[non_exhaustive]
        pub enum Action {
            $($(
                #[doc = concat!("The parameters of [`FaultKind::", stringify!($kind), "`],")]
                #[doc = "and of any kinds that are variations of it."]
                $action { $($(#[$attribute])* $field: $type),* },
            )?)+
        }

        $($(
            struct $action { $($field: $type),* }

            impl Listed for $action {
                fn listed_kind(&self) -> FaultKind {
                    FaultKind::$kind
                }

                fn target(&self) -> Option<&Target> {
                    None$(.or(self.$field.target()))*
                }
            }
        )?)+

        impl Action {
            /// Returns the role that the action targets, if any.
            pub fn target(&self) -> Option<&Target> {
                match self {
                    $($(Self::$action { $($field),* } => None$(.or($field.target()))*,)?)+
                }
            }

            /// Like [`Action::target`], for changing the target.
            pub fn target_mut(&mut self) -> Option<&mut Target> {
                match self {
                    $($(Self::$action { $($field),* } => None$(.or($field.target_mut()))*,)?)+
                }
            }

            pub(crate) fn behavior(&self) -> Box<dyn Behavior> {
                match self.clone() {
                    $($(Self::$action { $($field),* } => Box::new($action { $($field),* }),)?)+
                }
            }
        }
    };
}

pub(super) use register;

/// The type of a field of an action. A type that holds no target needs only an empty `impl`.
pub(super) trait Parameter {
    fn target(&self) -> Option<&Target> {
        None
    }

    fn target_mut(&mut self) -> Option<&mut Target> {
        None
    }
}

impl Parameter for bool {}
impl Parameter for u32 {}
impl Parameter for Option<u32> {}
impl Parameter for Vec<String> {}
impl Parameter for Client {}
impl Parameter for Reassignment {}
impl Parameter for Skew {}
impl Parameter for Vec<Listener> {}
impl Parameter for Vec<NodeId> {}

impl Parameter for Target {
    fn target(&self) -> Option<&Target> {
        Some(self)
    }

    fn target_mut(&mut self) -> Option<&mut Target> {
        Some(self)
    }
}

impl Parameter for Option<Target> {
    fn target(&self) -> Option<&Target> {
        self.as_ref()
    }

    fn target_mut(&mut self) -> Option<&mut Target> {
        self.as_mut()
    }
}

impl Parameter for Shape {
    fn target(&self) -> Option<&Target> {
        Shape::target(self)
    }

    fn target_mut(&mut self) -> Option<&mut Target> {
        Shape::target_mut(self)
    }
}
