//! What every layer of the harness uses: seeds, payloads, the history recorder, exit codes, child
//! processes.

#[macro_use]
pub mod output;
#[macro_use]
pub mod notice;

pub mod exit;
pub mod flag;
pub mod folder;
pub mod history;
pub mod invocation;
pub mod payload;
pub mod process;
pub mod seed;
pub mod signals;
pub mod source;
pub mod threads;
