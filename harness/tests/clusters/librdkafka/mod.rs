//! The clients against librdkafka's mock cluster and against scripted brokers. These tests wait for
//! the library's own timers, so they are not among the unit tests.

mod classify;
mod drain;
mod group;
mod offsets;
mod producer;
mod proof;
mod reader;
mod scripted;
mod settings;
mod testing;
