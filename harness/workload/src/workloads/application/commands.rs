//! The shell commands of an application file: `setup`, `list`, `encode` and `decode`.

use std::io::{self, Read as _};
use std::sync::Arc;
use std::time::Duration;

use harness_base::limits::{Limit, Limits};
use harness_base::program::{Program, quoted};
use harness_base::template::{Template, Value};
use harness_base::threads::on_thread;
use tokio::time::sleep;

use crate::workloads::Context;
use crate::workloads::application_file::ids;
use crate::workloads::context::InterruptCheck;

/// A list that is longer than this is nonsense.
const OUTPUT_MIB_MAX: u64 = 256;
const POLL: Duration = Duration::from_millis(20);
/// Between two attempts.
pub(super) const RETRY: Duration = Duration::from_millis(500);

pub(super) enum Failure {
    /// Another attempt may succeed.
    Exited(String),
    Hopeless(String),
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (Self::Exited(why) | Self::Hopeless(why)) = self;
        f.write_str(why)
    }
}

/// What one instance of the application knows about the run. Commands share that of the first.
pub(super) struct Environment {
    pub variables: Vec<(String, String)>,
    pub of_templates: Value,
}

impl Environment {
    /// The command under this key of the file. `earlier` commands have the same key.
    pub fn command(
        &self,
        context: &Context,
        key: &'static str,
        earlier: usize,
        script: &Template,
    ) -> anyhow::Result<Command> {
        let script = script.render(&context.spec.application.source(), &self.of_templates, true)?;
        let log = match earlier {
            0 => context.file(&format!("{key}.log"))?,
            _ => context.file(&format!("{key}-{}.log", earlier + 1))?,
        };
        Ok(Command {
            key,
            program: Arc::new(Program::new(&format!("sh -c {}", quoted(&script)), &log)?),
            variables: self.variables.clone(),
            limits: context.limits().clone(),
            is_interrupted: context.interrupted.clone(),
        })
    }
}

/// A command with the application's environment. Its errors go to `KEY.log`.
pub(super) struct Command {
    pub key: &'static str,
    pub program: Arc<Program>,
    pub variables: Vec<(String, String)>,
    pub limits: Limits,
    pub is_interrupted: InterruptCheck,
}

impl Command {
    /// Says how it has ended, with the last line of its errors.
    pub fn describe_exit(&self, code: Option<i32>) -> String {
        let how = code.map_or("was killed".to_owned(), |code| {
            format!("exited with code {code}")
        });
        let said = self.program.log().last_line();
        let said = said.map(|line| format!(": {}", ids::quoted(&line)));
        format!(
            "the `{}` command {how}{}",
            self.key,
            said.unwrap_or_default()
        )
    }

    /// Runs it for up to the recovery limit, and returns its standard output.
    pub async fn run(&self) -> Result<String, Failure> {
        let key = self.key;
        let wait = self.limits.recovery().wait(&*self.is_interrupted);
        let hopeless = |what: String| Failure::Hopeless(format!("the `{key}` command {what}"));
        let (program, variables) = (self.program.clone(), self.variables.clone());
        let started = on_thread(key, move || program.start_piped(&[], &variables)).await;
        let (instance, output) =
            started.map_err(|it| hopeless(format!("cannot be started: {it}")))?;
        let reading = tokio::spawn(on_thread(key, move || {
            let mut bytes = Vec::new();
            output
                .take(OUTPUT_MIB_MAX << 20)
                .read_to_end(&mut bytes)
                .map(|_| bytes)
        }));
        let process = instance.process.clone();
        while process.ended().is_none() && !wait.is_over() {
            sleep(POLL).await;
        }
        let ended = process.ended();
        on_thread(key, || instance.stop(Duration::ZERO)).await;
        if ended.is_none() {
            return Err(hopeless(match (self.is_interrupted)() {
                true => "was interrupted".to_owned(),
                false => format!("did not end within {}", wait.limit()),
            }));
        }
        let bytes = reading.await.map_err(io::Error::other).flatten();
        let bytes = bytes.map_err(|it| hopeless(format!("cannot be read: {it}")))?;
        match ended.flatten() {
            _ if bytes.len() as u64 == OUTPUT_MIB_MAX << 20 => {
                Err(hopeless(format!("printed over {OUTPUT_MIB_MAX} MiB")))
            }
            Some(0) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
            code => {
                let why = self.describe_exit(code);
                // The shell's code for a program that does not exist.
                Err(if code == Some(127) {
                    Failure::Hopeless(why)
                } else {
                    Failure::Exited(why)
                })
            }
        }
    }

    /// Repeats it until it succeeds, within `limit` and until `is_pointless`. A store may
    /// be locked for a moment, or may not have been created yet.
    pub async fn run_patiently(
        &self,
        limit: Limit,
        is_pointless: impl Fn() -> bool,
    ) -> Result<String, String> {
        let wait = limit.wait(&*self.is_interrupted);
        loop {
            match self.run().await {
                Err(Failure::Exited(why)) if !is_pointless() => {
                    wait.check(why).map_err(|unmet| unmet.to_string())?;
                    sleep(RETRY).await
                }
                result => return result.map_err(|it| it.to_string()),
            }
        }
    }
}
