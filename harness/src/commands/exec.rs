//! `harness exec FLAGS -- COMMAND...`, which is `harness run FLAGS --exec=COMMAND`. As a flag, the
//! command is stored and replayed like every other setting.

use clap::{Arg, Args};
use harness_base::exit;
use harness_base::program::quoted;

use super::help;
use harness_options::RunOptions;
use harness_options::flags::{APPLICATION, EXEC, EXIT_WITHIN, GUARANTEE, IN_ORDER};

const EXAMPLES: &str = "\
The command gets the brokers' addresses in $KAFKA_BOOTSTRAP_SERVERS. The harness's own clients watch
the brokers with a lighter workload than the defaults below; `harness config --exec true` shows it.

Examples:
  harness exec --nemesis kill --time 120 -- pytest    # your tests, while brokers are killed
  harness exec --nemesis kill,application-kill --application orders.toml -- node orders.js
  harness exec --application shop.toml                # a file with a [container] needs no command
  harness exec --nemesis none -- pytest               # your tests call `harness fault`
  harness exec                                        # a cluster, until Ctrl-C";

#[derive(Debug, Args)]
#[command(before_help = EXAMPLES, after_help = help::FOOTER, after_long_help = exit::table())]
pub struct ExecArgs {
    #[command(flatten)]
    pub run: RunOptions,
    /// The program and its arguments [default: keep the cluster up until Ctrl-C].
    #[arg(last = true, conflicts_with = EXEC.name)]
    command: Vec<String>,
}

impl ExecArgs {
    /// The value of `--exec`.
    pub fn line(&self) -> String {
        self.run
            .get(&EXEC)
            .unwrap_or_else(|| line_of(&self.command))
    }
}

pub fn line_of(words: &[String]) -> String {
    Vec::from_iter(words.iter().map(|it| quoted(it))).join(" ")
}

/// `-h` shows the flags about the application here, though not for `run`.
pub fn arrange(arg: Arg) -> Arg {
    let (name, arg) = (arg.get_id().clone(), help::arrange(arg));
    if [
        APPLICATION.name,
        GUARANTEE.name,
        IN_ORDER.name,
        EXIT_WITHIN.name,
    ]
    .contains(&name.as_str())
    {
        return arg.hide_short_help(false);
    }
    arg.hide(name == EXEC.name)
}
