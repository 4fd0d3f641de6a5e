//! Schedules as TOML.

pub use crate::schedules::{Limits, ScheduleFile, to_toml};
