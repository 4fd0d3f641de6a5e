//! The shell commands of an application file: `setup`, `list`, `encode` and `decode`.

use std::io::{self, Read as _};
use std::sync::Arc;
use std::time::Duration;

use harness_base::containers::Deployment;
use harness_base::limits::{Limit, Limits, Wait};
use harness_base::program::{Program, quoted};
use harness_base::template::Template;
use harness_base::threads::on_thread;
use tokio::time::sleep;

use super::environment::Environment;
use crate::workloads::Context;
use crate::workloads::application_file::ids;
use crate::workloads::context::InterruptCheck;

/// A list that is longer than this is nonsense.
const OUTPUT_MIB_MAX: usize = 256;
/// The shell's exit code for a program that does not exist.
const NO_SUCH_PROGRAM: i32 = 127;
const POLL: Duration = Duration::from_millis(20);
/// Between two attempts.
pub(super) const RETRY: Duration = Duration::from_millis(500);

struct Ended {
    code: Option<i32>,
    output: Vec<u8>,
}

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
            script,
            service: None,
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
    pub script: String,
    /// The service in which it runs, with that service's own environment.
    pub service: Option<(Arc<dyn Deployment>, String)>,
    pub variables: Vec<(String, String)>,
    pub limits: Limits,
    pub is_interrupted: InterruptCheck,
}

impl Command {
    /// Says how it has ended, with the last line of its errors.
    pub(crate) fn describe_exit(&self, code: Option<i32>) -> String {
        let how = code.map_or("was killed".to_owned(), |code| {
            format!("exited with code {code}")
        });
        // Clients of databases follow their error with the statement, and a mark below it.
        let lines = self.program.log().last_lines(3);
        let error = lines.iter().find(|line| line.starts_with("ERROR"));
        let said = error.or(lines.first());
        let said = said.map(|line| format!(": {}", ids::quoted(line)));
        format!(
            "the `{}` command {how}{}",
            self.key,
            said.unwrap_or_default()
        )
    }

    fn hopeless(&self, what: impl std::fmt::Display) -> Failure {
        Failure::Hopeless(format!("the `{}` command {what}", self.key))
    }

    /// Runs it for up to the recovery limit, and returns its standard output.
    pub async fn run(&self) -> Result<String, Failure> {
        let wait = self.limits.recovery().wait(&*self.is_interrupted);
        let ended = match &self.service {
            Some((deployment, service)) => self.run_in(&**deployment, service, &wait).await?,
            None => self.run_here(&wait).await?,
        };
        let Some(Ended { code, output }) = ended else {
            return Err(match (self.is_interrupted)() {
                true => self.hopeless("was interrupted"),
                false => self.hopeless(format!("did not end within {}", wait.limit())),
            });
        };
        match code {
            _ if output.len() == OUTPUT_MIB_MAX << 20 => {
                Err(self.hopeless(format!("printed over {OUTPUT_MIB_MAX} MiB")))
            }
            Some(0) => Ok(String::from_utf8_lossy(&output).into_owned()),
            Some(NO_SUCH_PROGRAM) => Err(Failure::Hopeless(self.describe_exit(code))),
            _ => Err(Failure::Exited(self.describe_exit(code))),
        }
    }

    /// Returns `None` if the wait is over first.
    async fn run_here(&self, wait: &Wait<'_>) -> Result<Option<Ended>, Failure> {
        let key = self.key;
        let (program, variables) = (self.program.clone(), self.variables.clone());
        let started = on_thread(key, move || program.start_piped(&[], &variables)).await;
        let (instance, output) =
            started.map_err(|error| self.hopeless(format!("cannot be started: {error}")))?;
        let reading = tokio::spawn(on_thread(key, move || {
            let mut bytes = Vec::new();
            output
                .take((OUTPUT_MIB_MAX << 20) as u64)
                .read_to_end(&mut bytes)
                .map(|_| bytes)
        }));
        let process = instance.process.clone();
        while process.ended().is_none() && !wait.is_over() {
            sleep(POLL).await;
        }
        let ended = process.ended();
        on_thread(key, || instance.stop(Duration::ZERO)).await;
        let Some(code) = ended else {
            return Ok(None);
        };
        let output = reading.await.map_err(io::Error::other).flatten();
        let output = output.map_err(|error| self.hopeless(format!("cannot be read: {error}")))?;
        Ok(Some(Ended { code, output }))
    }

    /// The same in a service, which a fault may keep down for a while.
    async fn run_in(
        &self,
        deployment: &dyn Deployment,
        service: &str,
        wait: &Wait<'_>,
    ) -> Result<Option<Ended>, Failure> {
        let end_of_wait = async {
            while !wait.is_over() {
                sleep(POLL).await;
            }
        };
        let executed = tokio::select! {
            executed = deployment.execute(service, &self.script, OUTPUT_MIB_MAX << 20) => executed,
            () = end_of_wait => return Ok(None),
        };
        let key = self.key;
        let failed = |why| Failure::Exited(format!("the `{key}` command cannot be started: {why}"));
        let executed = executed.map_err(failed)?;
        self.program.log().write(&executed.errors);
        if executed.code != Some(0) && executed.errors.is_empty() {
            // The engine says on standard output that an image has no shell.
            self.program.log().write(&executed.output);
        }
        Ok(Some(Ended {
            code: executed.code,
            output: executed.output,
        }))
    }

    /// Repeats it until it succeeds, within `limit` and until `is_pointless`. A store may
    /// be locked for a moment, or may not have been created yet.
    pub(crate) async fn run_patiently(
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
