//! The macros that declare a frozen copy of a type, with its conversions.

/// Declares a copy of a struct of the product.
///
/// A field converts with `Into`, or with the function after `=>`. With `on`, the copy also converts
/// back, and takes the fields that it lacks from the value after that word.
macro_rules! frozen_struct {
    (@convert $value:expr) => { $value.into() };
    (@convert $value:expr, $with:expr) => { $with($value) };
    (
        $(#[$meta:meta])* $name:ident = $product:ty, on $rest:expr,
        { $($(#[$field_meta:meta])* $field:ident: $type:ty $(=> $with:expr)?,)* }
    ) => {
        frozen_struct! {
            $(#[$meta])* $name = $product, { $($(#[$field_meta])* $field: $type $(=> $with)?,)* }
        }

        impl From<$name> for $product {
            #[allow(clippy::field_reassign_with_default, reason = "most are non-exhaustive")]
            fn from(frozen: $name) -> Self {
                let mut product: Self = $rest;
                $(product.$field = frozen_struct!(@convert frozen.$field $(, $with)?);)*
                product
            }
        }

        impl From<&$name> for $product {
            fn from(frozen: &$name) -> Self {
                frozen.clone().into()
            }
        }
    };
    (
        $(#[$meta:meta])* $name:ident = $product:ty,
        { $($(#[$field_meta:meta])* $field:ident: $type:ty $(=> $with:expr)?,)* }
    ) => {
        #[doc = concat!("The released form of [`", stringify!($product), "`].")]
        $(#[$meta])*
        pub struct $name {
            $($(#[$field_meta])* pub $field: $type,)*
        }

        impl From<$product> for $name {
            fn from(product: $product) -> Self {
                $name { $($field: frozen_struct!(@convert product.$field $(, $with)?),)* }
            }
        }
    };
}

/// Declares a copy of an enum of the product. `of` is `None` for a variant that was added later.
macro_rules! frozen_enum {
    ($(#[$meta:meta])* $name:ident = $product:ty, { $($variant:ident,)* }) => {
        #[doc = concat!("The released form of [`", stringify!($product), "`].")]
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        $(#[$meta])*
        pub enum $name {
            $($variant,)*
        }

        impl $name {
            pub(super) const fn of(product: $product) -> Option<Self> {
                $(if matches!(product, <$product>::$variant) {
                    return Some(Self::$variant);
                })*
                None
            }
        }

        impl From<$name> for $product {
            fn from(frozen: $name) -> Self {
                match frozen {
                    $($name::$variant => Self::$variant,)*
                }
            }
        }
    };
}

pub(super) use {frozen_enum, frozen_struct};

/// Converts every item of a list.
pub(super) fn each<A, B: From<A>>(items: Vec<A>) -> Vec<B> {
    items.into_iter().map(B::from).collect()
}
