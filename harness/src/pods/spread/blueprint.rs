//! From the flags of `harness hunt --pods` to its Job. Nothing is changed here.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args as _;
use harness_base::exit::Exit;
use harness_base::flag::{Definition, Settings};
use harness_base::invocation::program_name;
use harness_base::program::quoted;
use harness_base::seed;
use harness_base::threads::block_on;
use harness_cluster::artifacts::image::USER;
use harness_cluster::runtime::docker;
use harness_cluster::runtime::in_image::ImageDefaults;
use harness_cluster::target_file::Launch;
use harness_hunt::Refusal;
use harness_hunt::ledger::Ledger;
use harness_kafka::secure::concealed;
use harness_options::settings::Origins;
use harness_options::{Choice, NemesisList, RunOptions, RuntimeName, flags};
use nemesis_core::journal::unix_ms;
use serde_json::{Value as Json, json};

use super::args::PodArgs;
use crate::hunt::{HuntArgs, refuse_flags_of_single_runs};
use crate::pods::inputs::{Inputs, refuse_programs};
use crate::pods::job::{Blueprint, Confinement};
use crate::pods::protocol::{Assignment, DividedHunt, LEDGER, NEXT_SEEDS, RELEASE, RESULTS, SEEDS};

/// The flags of a hunt that the launcher applies itself, beside those of [`PodArgs`].
#[rustfmt::skip]
const OF_THE_LAUNCHER: [&str; 12] = [
    "kubernetes", "harness-image", "image", "runtime", "seed", "runs", "ledger", "fail-fast",
    "fail-on", "json", "pod-patch", "scheduling-timeout",
];

fn usage(why: impl Into<String>) -> Refusal {
    (Exit::Usage, why.into())
}

fn bad_input(why: impl ToString) -> Refusal {
    (Exit::BadInput, why.to_string())
}

pub fn of(
    count: u64,
    pods: &PodArgs,
    args: &HuntArgs,
    given: &Settings,
    origins: &Origins,
) -> Result<Blueprint, Refusal> {
    refuse_flags_of_single_runs(given)?;
    refuse_other_clusters(given)?;
    check_disk_faults(pods, args, given, origins)?;
    crate::accepted::read(given.get(&flags::ACCEPTED).as_deref())?;
    let ledger = args.ledger.as_deref().map(Ledger::read).transpose();
    let ledger = ledger.map_err(bad_input)?.unwrap_or_default();
    let hunt = divided_hunt(count, args, given)?;
    let first_seeds = Vec::from_iter((0..count).map(|index| hunt.seeds_of(index).start));

    let pod_flags = PodArgs::augment_args(clap::Command::new("pods"));
    let mut inputs = Inputs::of_command("hunt", origins, |flag| {
        let mut of_pods = pod_flags.get_arguments();
        OF_THE_LAUNCHER.contains(&flag) || of_pods.any(|arg| arg.get_long() == Some(flag))
    })?;
    inputs.line.arguments.push(format!("--out={RESULTS}"));
    if hunt.is_simulated {
        inputs.line.arguments.push("--runtime=sim".to_owned());
    }
    let options = RunOptions::new(given.clone()).sized();
    let target = options.read_target().map_err(bad_input)?;
    let broker_image = add_broker_image(&options, &mut inputs)?;
    let user = target.and_then(|file| file.user_id()).filter(|id| *id != 0);
    let confinement = match (pods.privileged, hunt.is_simulated) {
        (_, true) => Confinement::Restricted,
        (true, false) => Confinement::Privileged,
        (false, false) => Confinement::Unconfined {
            user: user.unwrap_or(USER),
        },
    };
    let mut resources = json!({"requests": {"cpu": pods.pod_cpu, "memory": pods.pod_memory}});
    if hunt.is_simulated {
        // Simulations take every core that they see. Real brokers would time out if throttled.
        resources["limits"] = json!({"cpu": pods.pod_cpu});
    }

    Ok(Blueprint {
        name: Blueprint::new_name("hunt"),
        assignment: Assignment {
            publication: None,
            release: RELEASE.to_owned(),
            began_unix_ms: unix_ms(),
            time: args.time,
            scheduling_timeout: given.get(&flags::SCHEDULING_TIMEOUT),
            relocation: inputs.relocation,
            hunt: Some(hunt),
        },
        line: inputs.line,
        settings: BTreeMap::from([
            (NEXT_SEEDS, json!(first_seeds).to_string()),
            (LEDGER, json!(ledger).to_string()),
        ]),
        harness_image: given.get(&flags::HARNESS_IMAGE),
        broker_image,
        pull_secrets: Json::Null,
        confinement,
        resources,
        rights: Vec::new(),
        patch: given.get(&flags::POD_PATCH),
    })
}

fn divided_hunt(pods: u64, args: &HuntArgs, given: &Settings) -> Result<DividedHunt, Refusal> {
    let first_seed = given.get(&flags::SEED).unwrap_or_else(seed::fresh);
    if first_seed.checked_add(SEEDS).is_none() {
        return Err(usage(
            "--seed leaves no room for the billion seeds of the pods; lower it",
        ));
    }
    if args.runs.is_some_and(|runs| runs < pods) {
        return Err(usage(
            "--runs counts the plans of all pods together, so it must be at least --pods",
        ));
    }
    if !args.baseline.is_empty() {
        return Err(usage(
            "--baseline needs both builds, and a pod has one image; divide the hunt with --shard",
        ));
    }
    if args.keep_accepted {
        return Err(usage(
            "--keep-accepted would leave its runs in the pods; hunt without it or without --pods",
        ));
    }
    let mut command = program_name();
    for word in concealed::arguments().iter().skip(1) {
        command += &format!(" {}", quoted(word));
    }
    let fail_on = given.in_force(&flags::FAIL_ON).pop();
    Ok(DividedHunt {
        pods,
        first_seed,
        plans: args.runs,
        shrinks: !args.no_shrink,
        stops_at_first_failure: args.fail_fast,
        is_simulated: given.get(&flags::RUNTIME) == RuntimeName::Sim,
        fail_on: fail_on.map(|setting| setting.text.clone()),
        ledger_file: (args.ledger.as_ref()).and_then(|path| std::path::absolute(path).ok()),
        command,
    })
}

fn refuse_other_clusters(given: &Settings) -> Result<(), Refusal> {
    let refuse = |flag: &Definition, why: &str| match given.is_given(flag) {
        true => Err(usage(format!("--pods excludes --{}: {why}", flag.name))),
        false => Ok(()),
    };
    refuse(
        &flags::SELECTOR,
        "each pod starts a cluster of its own, which --target describes",
    )?;
    refuse(&flags::SHARD, "the pods divide the seeds among them")?;
    refuse(
        &flags::BROKER_BINARY,
        "put that broker into an image, and describe it with --target",
    )?;
    refuse_programs(given)?;
    if given.is_given(&flags::IMAGE) && !given.is_given(&flags::TARGET) {
        return Err(usage(
            "--image needs --target, which says how to start that image",
        ));
    }
    match given.get(&flags::RUNTIME) {
        RuntimeName::Local | RuntimeName::External => refuse(
            &flags::RUNTIME,
            "a pod runs its cluster in network namespaces, or simulates it",
        ),
        _ => Ok(()),
    }
}

fn check_disk_faults(
    pods: &PodArgs,
    args: &HuntArgs,
    given: &Settings,
    origins: &Origins,
) -> Result<(), Refusal> {
    const WHY: &str = "only a privileged pod can mount a disk that fails; add --privileged";
    if pods.privileged || given.get(&flags::RUNTIME) == RuntimeName::Sim {
        return Ok(());
    }
    if let Some(NemesisList(kinds, Choice::Named)) = given.get(&flags::NEMESIS)
        && origins.stored(flags::NEMESIS.name).is_none()
        && let Some(kind) = kinds.iter().find(|kind| kind.is_of_disks())
    {
        return Err(usage(format!("--nemesis {kind}: {WHY}")));
    }
    if args.ledger.is_some() {
        return Err(usage(format!("--ledger counts disk faults, and {WHY}")));
    }
    if !given.is_given(&flags::NEMESIS) {
        note!(DefaultLeftOut, "no disk faults are drawn, because {WHY}");
    }
    Ok(())
}

/// Adds what the pods must know about the target's image, and returns its name. The reference
/// broker is in the harness's own.
fn add_broker_image(options: &RunOptions, inputs: &mut Inputs) -> Result<Option<String>, Refusal> {
    let Some(target) = options.resolve(0).target().map_err(bad_input)? else {
        return Ok(None);
    };
    let given = options.get(&flags::IMAGE);
    if given.is_none() && !target.file.has_image() {
        return Err(usage(
            "--pods runs the broker's image; add `image` to the target file, or give --image",
        ));
    }
    let launches = target.rehearse(options.get(&flags::BROKERS), true, given.as_deref(), &[]);
    let launches = launches.map_err(bad_input)?;
    let images = BTreeSet::from_iter(launches.iter().filter_map(|launch| launch.image.as_deref()));
    let images = Vec::from_iter(images);
    let [image] = images[..] else {
        return Err(usage(format!(
            "--pods runs a whole cluster in one image, and the target file names {}; put its \
             services into the broker's image",
            images.join(" and ")
        )));
    };
    inputs.add_variables(|name| target.file.reads_environment(name));
    inputs.line.image = Some(defaults_of(image, &launches)?);
    inputs.line.arguments.push(format!("--image={image}"));
    Ok(Some(image.to_owned()))
}

/// Kubernetes does not tell an image's entrypoint, but a container engine on this machine may.
fn defaults_of(image: &str, launches: &[Launch]) -> Result<ImageDefaults, Refusal> {
    if launches.iter().all(|launch| !launch.entrypoint.is_empty()) {
        return Ok(ImageDefaults::default());
    }
    if let Ok(Some(defaults)) = block_on(docker::image_defaults(image)) {
        return Ok(defaults);
    }
    let names_program = |launch: &Launch| {
        let first = launch.entrypoint.first().or(launch.command.first());
        first.is_some_and(|word| !word.starts_with('-'))
    };
    let why = format!(
        "the entrypoint of {image} is unknown; add `entrypoint` to the target file, or fetch the \
         image with `docker pull {image}`"
    );
    if !launches.iter().all(names_program) {
        return Err(usage(why));
    }
    warning!(
        UnusualValue,
        "`command` is taken as the whole command line, because {why}"
    );
    Ok(ImageDefaults::default())
}
