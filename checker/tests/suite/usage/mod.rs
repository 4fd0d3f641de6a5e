//! User-level tests of the checker: commands, options, explanations, reports, and the library.

mod causes;
mod command_line;
mod event_order;
mod explain;
mod inputs;
mod options;
mod report;
mod severity;
mod trials;
mod wrong_message;
