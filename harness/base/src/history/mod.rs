//! The history of a run: its events, and the recorder that writes them as they happen.
//!
//! The format is Jepsen's, one JSON object per line. It is stable, because checkers and stored
//! histories depend on it. Only the checker reads histories.

mod alarm;
mod event;
mod memory;
mod observation;
mod recorder;
mod stall;
mod starved;

pub use alarm::{Violation, Watcher};
pub use event::{Event, Kind, Polled, Process, Sent, Value};
pub use memory::Memory;
pub use observation::{FINAL_PHASE, append_failure};
pub use recorder::{HistoryError, Recorder, RecorderThread, in_memory, start, start_watched};
pub use stall::{Proof, Stall};
pub use starved::record_starvation;
