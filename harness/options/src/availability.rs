//! `harness doctor` and `harness list nemeses` for a given cluster: which faults it can have, and
//! why not the others. The reasons are the usage errors that a run would print.

use harness_base::exit::Exit;
use harness_base::flag::{AnyFlag, Settings};
use harness_base::threads::block_on;
use harness_cluster::runtime::docker::clocks;
use harness_cluster::runtime::{self, RuntimeChoice, RuntimeKind};
use harness_run::OpenDriver;
use harness_run::safety::Restarts;
use nemesis_core::{Capability, FaultKind, Platform};

use super::driven;
use crate::{Choice, RunOptions, RuntimeName, flags};

/// The flags of `run` that decide which faults a cluster can have.
#[derive(Debug, Default)]
pub struct ClusterFlags(pub Settings);

#[rustfmt::skip]
static FLAGS: [&dyn AnyFlag; 19] = [
    &flags::DRIVER, &flags::COMPOSE, &flags::BOOTSTRAP, &flags::TARGET, &flags::IMAGE,
    &flags::RUNTIME, &flags::BROKERS, &flags::CLIENT_CONFIG_FILE, &flags::CLIENT_CONFIG,
    &flags::COMPOSE_PROJECT, &flags::DURABILITY, &flags::KUBERNETES, &flags::SELECTOR,
    &flags::HARNESS_IMAGE, &flags::POD_PATCH, &flags::SCHEDULING_TIMEOUT,
    &flags::DURABLE_SERVICES, &flags::ALLOW_DATA_LOSS, &flags::ALLOW_OUTSIDE_ACCESS,
];

flags::clap_args!(
    ClusterFlags,
    FLAGS.into_iter(),
    |flag, arg| {
        // The help of a run would say that the cluster is tested.
        let arg = match flag.name {
            "driver" => arg.help("The cluster of this driver.toml"),
            "compose" => arg.help("The cluster of this Compose file"),
            "selector" => arg.help("The cluster in the pods of --kubernetes with these labels"),
            "bootstrap" => arg.help("The cluster at these addresses"),
            _ => arg,
        };
        arg.help_heading("Check the faults of one cluster")
    },
    |it| Ok(Self(it))
);

/// One kind of fault on one cluster.
pub struct Availability {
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

/// Examines the cluster that `settings` select. With `try_agents`, its nodes are tried too.
pub fn examine(settings: Settings, try_agents: bool) -> Result<Vec<Availability>, (Exit, String)> {
    let usage = |why: String| (Exit::Usage, why);
    let mut args = RunOptions::new(settings).sized();
    args.set_nemesis(Vec::new(), Choice::Named);
    args.validate().map_err(usage)?;
    args.read_secrets().map_err(usage)?;
    // Pods are tried as for a run, which needs the cluster for itself.
    let tries_pods = try_agents && args.get(&flags::SELECTOR).is_some();
    let open = driven::open_with(&mut args, tries_pods)?;
    if let Some(open) = open
        .as_ref()
        .filter(|_| args.get(&flags::SELECTOR).is_some())
    {
        to_stderr!("{}", open.driver.describe(&[]).join("\n"));
    }
    if open.is_none() {
        find_cluster(&mut args).map_err(|why| (Exit::Infrastructure, why))?;
    }
    if try_agents && let missing @ [_, ..] = &args.missing_programs()[..] {
        return Err((Exit::Infrastructure, missing.join("\n")));
    }
    let agents = open.as_ref().filter(|_| try_agents).and_then(agents_fail);
    args.set_nemesis(Vec::new(), Choice::All);
    let all = args.nemesis().0;
    let examined = FaultKind::every().map(|kind| {
        let why_not = why_not(&args, open.as_ref(), kind);
        let why_not = why_not.or_else(|| agents.clone().filter(|_| kind.needs_agent()));
        let tries_clocks = try_agents && kind.needs(Capability::Clocks);
        let why_not = match why_not {
            None if tries_clocks => clocks_fail(&args),
            why_not => why_not,
        };
        Availability {
            kind,
            in_all: why_not.is_none() && all.contains(&kind),
            why_not,
        }
    });
    Ok(examined.collect())
}

/// The error of a run with this kind alone, without the flag at its beginning.
pub fn why_not(args: &RunOptions, open: Option<&OpenDriver>, kind: FaultKind) -> Option<String> {
    let mut args = args.clone();
    args.set_nemesis(vec![kind], Choice::Named);
    args.leave_time_for_faults();
    let why = args.validate().err().or_else(|| {
        let restarts = Restarts {
            open: open?,
            config: &args.resolve(0),
        };
        driven::why_not(&restarts, kind)
    });
    let why = why.or_else(|| Some(crate::schedule_of(&args, 0).err()?.to_string()))?;
    let flag = format!("--nemesis {kind}");
    let rest = why.strip_prefix(&flag).unwrap_or(&why);
    Some(rest.trim_start_matches([':', ' ']).to_owned())
}

/// Counts the brokers at `--bootstrap`, or selects the runtime that a run would.
pub fn find_cluster(args: &mut RunOptions) -> Result<(), String> {
    if let Some(at) = &args.get(&flags::BOOTSTRAP) {
        let brokers = args.resolve(0).count_brokers();
        args.derive(
            &flags::BROKERS,
            brokers.ok_or(format!("no cluster responds at --bootstrap {at}"))?,
        );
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
            args.derive(&flags::RUNTIME, RuntimeName::Local);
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

/// Why the image of a target file's brokers cannot have clock faults, if it cannot.
fn clocks_fail(args: &RunOptions) -> Option<String> {
    let target = args.resolve(0).target().ok().flatten()?;
    let (brokers, image) = (args.get(&flags::BROKERS), args.get(&flags::IMAGE));
    match block_on(clocks::examine_target(&target, brokers, image.as_deref())) {
        Ok(examined) => examined.err(),
        Err(error) => Some(error.to_string()),
    }
}
