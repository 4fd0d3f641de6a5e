//! `harness doctor` and `harness list nemeses` for a given cluster: which faults it can have, and
//! why not the others. The reasons are the usage errors that a run would print.

use clap::{Arg, ArgAction, ArgMatches};
use harness_base::exit::Exit;
use harness_base::threads::block_on;
use harness_cluster::runtime::{self, RuntimeChoice, RuntimeKind};
use harness_run::OpenDriver;
use nemesis::{FaultKind, Platform};

use super::driven;
use crate::args::{Choice, NemesisList, RunArgs, RuntimeName};

/// The flags of `run` that select a cluster: name, value and help.
const FLAGS: [(&str, &str, &str); 9] = [
    ("driver", "FILE", "The cluster of this driver.toml"),
    ("compose", "FILE", "The cluster of this Compose file"),
    (
        "bootstrap",
        "HOST:PORT,..",
        "The cluster at these addresses",
    ),
    ("target", "TARGET", "A cluster of this broker"),
    ("image", "NAME", "The target's image"),
    ("runtime", "RUNTIME", "A cluster in this runtime"),
    ("brokers", "N", "A cluster of this many brokers"),
    ("client-config-file", "FILE", "TLS and SASL settings"),
    ("client-config", "KEY=VALUE", "One client setting"),
];

/// The flags that select a cluster.
pub(crate) fn cluster_flags() -> [Arg; FLAGS.len()] {
    FLAGS.map(|(name, value, help)| {
        let flag = Arg::new(name).long(name).value_name(value).help(help);
        let flag = flag.help_heading("Check the faults of one cluster");
        flag.action(ArgAction::Append)
    })
}

/// The [`cluster_flags`] that were given, as words for `run`.
pub(crate) fn given_cluster_flags(matches: &ArgMatches) -> Vec<String> {
    let words = FLAGS.iter().flat_map(|(name, ..)| {
        let values = matches.get_many::<String>(name).into_iter().flatten();
        values.map(move |value| format!("--{name}={value}"))
    });
    words.collect()
}

/// One kind of fault on one cluster.
pub(crate) struct Availability {
    pub kind: FaultKind,
    pub why_not: Option<String>,
    /// Whether `--nemesis all` and `random` include it.
    pub in_all: bool,
}

impl Availability {
    pub fn detail(&self) -> &str {
        match (&self.why_not, self.in_all) {
            (Some(why), _) => why,
            (None, true) => "available",
            (None, false) => "available by name, not in `all`",
        }
    }
}

/// Examines the cluster that `flags` select. With `try_agents`, its nodes are tried too.
pub(crate) fn examine(
    flags: Vec<String>,
    try_agents: bool,
) -> Result<Vec<Availability>, (Exit, String)> {
    let usage = |why: String| (Exit::Usage, why);
    let args = RunArgs::parsed(flags).map_err(|why| {
        let line = why.split("\n\n").next().unwrap_or_default();
        usage(line.trim_start_matches("error: ").to_owned())
    });
    let mut args = args?.sized();
    args.nemesis = Some(NemesisList::default());
    args.validate().map_err(usage)?;
    args.read_secrets().map_err(usage)?;
    let open = driven::open_with(&mut args, false)?;
    if open.is_none() {
        find_cluster(&mut args).map_err(|why| (Exit::Infrastructure, why))?;
    }
    let agents = open.as_ref().filter(|_| try_agents).and_then(agents_fail);
    args.nemesis = Some(NemesisList(Vec::new(), Choice::All));
    let all = args.nemesis().0;
    let examined = FaultKind::every().map(|kind| {
        let why_not = why_not(&args, open.as_ref(), kind);
        let why_not = why_not.or_else(|| agents.clone().filter(|_| kind.needs_agent()));
        Availability {
            kind,
            in_all: why_not.is_none() && all.contains(&kind),
            why_not,
        }
    });
    Ok(examined.collect())
}

/// The error of a run with this kind alone, without the flag at its beginning.
pub(crate) fn why_not(
    args: &RunArgs,
    open: Option<&OpenDriver>,
    kind: FaultKind,
) -> Option<String> {
    let mut args = args.clone();
    args.nemesis = Some(NemesisList(vec![kind], Choice::Named));
    let why = args
        .validate()
        .err()
        .or_else(|| driven::why_not(open?, kind));
    let why = why.or_else(|| Some(crate::args::schedule_of(&args, 0).err()?.to_string()))?;
    let rest = why.strip_prefix(&format!("--nemesis {kind}"));
    let rest = rest.unwrap_or(&why).trim_start_matches(" is not possible:");
    Some(rest.trim_start_matches([':', ' ']).to_owned())
}

/// Counts the brokers at `--bootstrap`, or selects the runtime that a run would.
pub(crate) fn find_cluster(args: &mut RunArgs) -> Result<(), String> {
    if let Some(at) = &args.bootstrap {
        let brokers = args.resolve(0).count_brokers();
        args.brokers = brokers.ok_or(format!("no cluster responds at --bootstrap {at}"))?;
    } else if args.runtime() != RuntimeName::Sim {
        let in_containers = args.platform() == Platform::Docker;
        let choice = args
            .runtime()
            .kind()
            .or(in_containers.then_some(RuntimeKind::Docker));
        let choice = choice.map_or(RuntimeChoice::Auto, RuntimeChoice::Only);
        let selected = block_on(runtime::select(choice)).map_err(|error| error.to_string())?;
        // The other runtimes that `auto` may select have the same faults.
        if selected.map_err(|error| error.to_string())?.kind == RuntimeKind::Local {
            args.runtime = RuntimeName::Local;
        }
    }
    Ok(())
}

fn agents_fail(open: &OpenDriver) -> Option<String> {
    match block_on(open.driver.try_agents()) {
        Ok(tried) => tried.err(),
        Err(error) => Some(error.to_string()),
    }
}
