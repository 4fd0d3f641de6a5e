//! Tests that need the private parts of the suite.

pub(crate) mod alterations;
