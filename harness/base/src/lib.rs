//! What every layer of the harness uses.
//!
//! * [`history`]: events and their recorder; [`folder`]: a run's files
//! * [`flag`]: the declaration of a setting of a run
//! * [`seed`], [`rng`]: all randomness; [`payload`], [`keys`]: the contents of a message
//! * [`output`], [`mod@notice`], [`exit`], [`invocation`], [`source`]: printing, progress, exit
//!   codes, the program's name, and errors in TOML files
//! * [`secrets`]: what no output may show; [`java_properties`]: settings for Java
//! * [`mod@note`]: notes and warnings, and what follows from each
//! * [`process`], [`signals`], [`threads`]: child processes and blocking work; [`capture`]: their
//!   logs
//! * [`interrupt`]: what Ctrl-C does
//! * [`limits`], [`starvation`]: how long a run waits, and the time that does not count
//! * [`program`], [`supervisor`]: a user's programs; [`containers`]: those in containers

#[macro_use]
pub mod output;
#[macro_use]
pub mod notice;
#[macro_use]
pub mod note;

pub mod capture;
pub mod containers;
pub mod exit;
pub mod flag;
pub mod folder;
pub mod history;
pub mod interrupt;
pub mod invocation;
pub mod java_properties;
pub mod keys;
pub mod limits;
pub mod payload;
pub mod pool;
pub mod process;
pub mod program;
pub mod record;
pub mod rng;
pub mod secrets;
pub mod seed;
pub mod signals;
pub mod source;
pub mod starvation;
pub mod supervisor;
pub mod template;
pub mod threads;
