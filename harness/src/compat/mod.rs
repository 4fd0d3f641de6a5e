//! The released API of this crate, as adapters to the product. Nothing is added here: a new flag or
//! command reaches old callers through `RunArgs::given` and `cli::main`. A fault that the frozen
//! types cannot express is an error where it is parsed. Every item is exported by its name, so
//! that a new one in an inner crate becomes no promise.

#![allow(deprecated)]

pub mod args;
pub mod cli;
#[doc(hidden)]
pub mod power;
pub mod results;
pub mod run;
#[doc(hidden)]
pub mod runtime;
pub mod schedule_file;
pub mod unchanged;
#[doc(hidden)]
pub mod wire;

/// The product's forms of frozen values.
fn current<'a, T: 'a, U: From<&'a T>>(values: &'a [T]) -> Vec<U> {
    values.iter().map(U::from).collect()
}

/// The frozen forms of those values that have one.
fn frozen<'a, T: 'a, U: TryFrom<&'a T>>(values: &'a [T]) -> Vec<U> {
    values.iter().flat_map(U::try_from).collect()
}

/// The frozen form of what the product has made of frozen inputs.
fn released<T, U: TryFrom<T, Error = nemesis::ConversionError>>(value: T) -> U {
    U::try_from(value).expect("released inputs have released results")
}
