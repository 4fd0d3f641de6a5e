//! `harness bench`: measures throughput, latency and failover time.
//!
//! * [`plan`] lists the cases; [`load`], [`failover`], [`groups`] and [`transactions`] measure
//!   them
//! * [`floor`]: a plain relay, which bounds what a broker can reach on this machine
//! * [`disk`]: the latency of fsync without a broker
//! * [`cluster`]: the cluster; [`usage`]: its CPU and memory; [`table`]: formats the results
//!
//! The reference broker and any other (`--bootstrap`) get the same client, cases and clock, so
//! results taken at the same time are comparable. A benchmark has no verdict.

mod args;
mod cluster;
mod disk;
mod failover;
mod floor;
mod groups;
mod load;
mod plan;
mod results;
mod table;
mod transactions;
mod usage;

use std::time::Duration;

use anyhow::Context as _;
use checker_base::text::plural;

use cluster::BenchCluster;
use harness_base::exit::Exit;
use harness_base::threads::on_thread;
use harness_kafka::secure::{claim, concealed};
use harness_options::{DurabilityName, Target};
use harness_run::ManagedRuntime;
use plan::{Case, Load};
use results::Report;

pub use args::BenchArgs;
pub(crate) use args::CASE_DURATIONS;

pub fn main(args: &BenchArgs) -> Exit {
    let mut args = args.clone();
    let checked = args.read_secrets().and_then(|()| args.check());
    let cases = match checked.and_then(|()| plan::cases(&args)) {
        Ok(cases) => cases,
        Err(why) => {
            to_stderr!("error: {why}");
            return Exit::Usage;
        }
    };
    if args.dry_run {
        describe(&args, &cases);
        return Exit::Valid;
    }
    match prepared(&args) {
        Ok(()) => Exit::Valid,
        Err(error) => {
            to_stderr!("error: {error:#}");
            Exit::Infrastructure
        }
    }
}

fn prepared(args: &BenchArgs) -> anyhow::Result<()> {
    // Must precede the async runtime: only a single-threaded process can enter namespaces.
    let own = match &args.bootstrap {
        Some(_) => None,
        None => Some(ManagedRuntime::select(&args.options()?.resolve(0), &[])?),
    };
    if let Some(own) = own
        .as_ref()
        .filter(|_| targets(args).contains(&Target::Broker))
    {
        to_stderr!("broker: {}", own.artifacts);
        if own.artifacts.seeded_bugs {
            to_stderr!(
                "to measure the shipped broker instead, run `cargo build --release -p broker` first"
            );
        }
    }
    concealed::wipe_command_line()?;
    let tokio = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("cannot start the async runtime")?;
    let done = tokio.block_on(async {
        let kinds: Vec<Option<DurabilityName>> = match &own {
            Some(_) => args.durability.iter().copied().map(Some).collect(),
            None => vec![None],
        };
        for durability in kinds {
            let mut compared = Vec::new();
            for target in targets(args) {
                compared.push(on_one_cluster(args, own.as_ref(), target, durability).await?);
            }
            if compared.len() > 1 {
                store_comparison(args, &compared)?;
            }
        }
        Ok(())
    });
    tokio.shutdown_background();
    done
}

fn describe(args: &BenchArgs, cases: &[Case]) {
    let loads = cases.iter().map(|case| {
        let noun = if case.partitions == 1 {
            "partition"
        } else {
            "partitions"
        };
        format!("{} (a topic of {} {noun})", case.title(), case.partitions)
    });
    let groups = plan::of_groups(args);
    let transactions = plan::of_transactions(args);
    let mut all = Vec::from_iter(loads.chain(groups.iter().map(|case| case.name())));
    all.extend(transactions.iter().map(|case| case.name()));
    let floors = usize::from(plan::has_floor(args));
    all.extend(std::iter::repeat_n(
        "floor (a plain relay)".to_owned(),
        floors,
    ));
    let (clusters, kills) = match &args.bootstrap {
        Some(bootstrap) => (vec![format!("the cluster at {bootstrap}")], 0),
        None => {
            let clusters = args.durability.iter().flat_map(|durability| {
                let name =
                    |it: &Target| format!("{} with durability {}", it.name(), durability.name());
                args.targets.iter().map(name)
            });
            (clusters.collect(), 2 * u64::from(args.deaths))
        }
    };
    let warm_ups = plan::warm_ups(args);
    let discards = match args.bootstrap {
        Some(_) => 0,
        None => cases.len() + warm_ups.len(),
    };
    let warm_ups = warm_ups.iter().map(|(_, seconds)| plan::WARM_UP + *seconds);
    let floors =
        (floors * args.durability.len()) as f64 * (plan::WARM_UP + args.seconds).as_secs_f64();
    let each = (cases.len() + transactions.len()) as f64
        * (plan::WARM_UP + args.seconds).as_secs_f64()
        + groups.len() as f64 * args.seconds.as_secs_f64()
        + warm_ups.sum::<Duration>().as_secs_f64()
        + discards as f64 * cluster::ERASED_WITHIN.as_secs_f64()
        + kills as f64 * failover::TAKES.as_secs_f64();
    let modes = args.durability.iter().filter(|_| args.bootstrap.is_none());
    let disks = modes.flat_map(|mode| {
        cases
            .iter()
            .filter_map(|it| plan::disk_rate(it, Some(*mode)))
    });
    let disks = (disks.count() * args.targets.len()) as f64 * args.seconds.as_secs_f64();
    let seconds = (each * clusters.len() as f64 + floors + disks).ceil() as u64;
    if args.json {
        let object = serde_json::json!({
            "cases": all, "leader-kills": kills, "clusters": clusters, "seconds": seconds,
        });
        to_stdout!("{object}");
    } else {
        to_stdout!("{}", all.join("\n"));
        if kills > 0 {
            to_stdout!("{kills} leader kills, half of them of the controller");
        }
        to_stdout!("All of this runs on: {}.", clusters.join("; "));
        let minutes = plural(seconds.div_ceil(60), "minute", "minutes");
        to_stdout!("It takes about {minutes}, plus the time to start clusters and create topics.");
    }
    args.clients.access.report();
    if let Some(bootstrap) = &args.bootstrap {
        to_stderr!(
            "On the cluster at {bootstrap}, each case runs for {:?}, mostly at full speed, on \
             topics and groups named {}*. They are removed at the end, along with any topics and \
             groups that killed runs in {} left there. No others are touched, no broker setting is \
             changed, and no fault is injected.",
            args.seconds,
            claim::pattern(&args.clients.prefix),
            args.out.display()
        );
        return;
    }
    let names = Vec::from_iter(args.broker_config.iter().map(|(name, _)| name.as_str()));
    let settings = match names.is_empty() {
        true => String::new(),
        false => format!(" with the settings {}", names.join(", ")),
    };
    to_stderr!(
        "The harness starts each cluster of {}{settings}, creates and deletes a topic for each \
         case, and removes the cluster at the end. No other cluster is touched.",
        plural(args.brokers.into(), "broker", "brokers")
    );
}

/// Prints several clusters' results side by side, and stores them as a separate page.
fn store_comparison(args: &BenchArgs, all: &[Report]) -> anyhow::Result<()> {
    let page = table::compared(all);
    let stamp = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ");
    let path = args.out.join("bench").join(format!("{stamp}.md"));
    std::fs::write(&path, &page)
        .with_context(|| format!("{} cannot be written", path.display()))?;
    if !args.json {
        to_stdout_raw!("\n{page}");
        to_stdout!("stored: {}", path.display());
    }
    Ok(())
}

/// Returns the targets in benchmark order. An external cluster counts as one.
fn targets(args: &BenchArgs) -> Vec<Target> {
    match args.bootstrap {
        Some(_) => vec![Target::Broker],
        None => args.targets.clone(),
    }
}

async fn on_one_cluster(
    args: &BenchArgs,
    own: Option<&ManagedRuntime>,
    target: Target,
    durability: Option<DurabilityName>,
) -> anyhow::Result<Report> {
    let bed = BenchCluster::up(args, own, target, durability).await?;
    to_stderr!("{} is up; results in {}", bed.named, bed.folder.shown(""));
    bed.testbed.client_access.access.report();
    let measured = measure(args, &bed, own, target, durability).await;
    // Always stop the cluster before returning an error.
    let down = bed.down().await;
    let results = measured?;
    down?;
    bed.folder
        .write_json("bench.json", &serde_json::to_value(&results)?)?;
    let text = table::markdown(&results);
    std::fs::write(bed.folder.file("bench.md"), &text)?;
    bed.folder.make_latest()?;
    if args.json {
        to_stdout!("{}", serde_json::to_string(&results)?);
    } else {
        to_stdout_raw!("{text}");
        to_stdout!("stored: {}", bed.folder.shown("bench.json"));
    }
    Ok(results)
}

async fn measure(
    args: &BenchArgs,
    bed: &BenchCluster,
    own: Option<&ManagedRuntime>,
    target: Target,
    durability: Option<DurabilityName>,
) -> anyhow::Result<Report> {
    let started = jiff::Timestamp::now().to_string();
    for (case, seconds) in plan::warm_ups(args) {
        to_stderr!("warming up for {seconds:?}");
        load::run(bed, &case, seconds).await?;
    }
    let floor = match target == Target::Broker && plan::has_floor(args) {
        true => Some(measure_floor(args, bed).await?),
        false => None,
    };
    let (mut cases, mut disk) = (Vec::new(), Vec::new());
    let mut base_rate = None;
    for case in plan::cases(args).map_err(anyhow::Error::msg)? {
        let disk_rate = plan::disk_rate(&case, durability);
        let Some(case) = with_rate(case, base_rate) else {
            continue;
        };
        let measured = load::run(bed, &case, args.seconds).await?;
        to_stderr!("{}", table::line(&measured));
        if case.is_base() {
            base_rate = Some(measured.messages_per_second);
        }
        cases.push(measured);
        if let Some(rate) = disk_rate {
            disk.push(measure_disk(args, bed, &case, rate).await?);
        }
    }
    let mut groups = Vec::new();
    for case in plan::of_groups(args) {
        // An external cluster may not support groups, or may deny access to them.
        match groups::run(bed, case, args.seconds).await {
            Ok(timed) => {
                to_stderr!("{}", table::group_line(&timed));
                groups.push(timed);
            }
            Err(error) if own.is_none() => {
                to_stderr!("groups are not measured: {}: {error:#}", case.name());
                break;
            }
            Err(error) => return Err(error.context(case.name())),
        }
    }
    let transactions = measure_transactions(args, bed, own).await?;
    let failovers = match bed.testbed.runtime {
        Some(_) => failover::all(bed, args.deaths).await?,
        None => Vec::new(),
    };
    Ok(Report {
        started,
        durability: durability.map(|d| format!("{d:?}").to_lowercase()),
        cluster: bed.named.clone(),
        replication_factor: bed.replication_factor(),
        broker: own
            .filter(|_| target == Target::Broker)
            .map(|own| own.artifacts.describe()),
        machine: harness_run::environment::describe(),
        cases,
        groups,
        failovers,
        transactions,
        floor,
        disk,
    })
}

/// Measures the plain relay on the cluster's disk, for as long as a case loads the cluster.
async fn measure_floor(args: &BenchArgs, bed: &BenchCluster) -> anyhow::Result<floor::Floor> {
    let (dir, seconds) = (bed.folder.file("floor"), plan::WARM_UP + args.seconds);
    let floor = on_thread("floor", move || floor::run(&dir, seconds)).await;
    let floor = floor.context("the plain relay failed")?;
    to_stderr!("{}", table::floor_line(&floor));
    Ok(floor)
}

async fn measure_disk(
    args: &BenchArgs,
    bed: &BenchCluster,
    case: &Case,
    rate: f64,
) -> anyhow::Result<groups::Timed> {
    let dir = bed.folder.file("disk");
    let replicas = bed.replication_factor();
    let seconds = args.seconds;
    let bytes = rate * case.size as f64;
    let times = on_thread("disk", move || disk::run(&dir, replicas, bytes, seconds)).await;
    let times = times.context("the disk alone cannot be measured")?;
    let mut timed = groups::Timed::of(format!("{}, disk alone", case.name), times, seconds)?;
    timed.per_second = rate;
    to_stderr!("{}", table::group_line(&timed));
    Ok(timed)
}

async fn measure_transactions(
    args: &BenchArgs,
    bed: &BenchCluster,
    own: Option<&ManagedRuntime>,
) -> anyhow::Result<Vec<groups::Timed>> {
    let mut all = Vec::new();
    for case in plan::of_transactions(args) {
        match transactions::run(bed, case, args.seconds).await {
            Ok(Some(timed)) => {
                to_stderr!("{}", table::group_line(&timed));
                all.push(timed);
            }
            Ok(None) => to_stderr!("{}: the cluster lacks that version", case.name()),
            // An external cluster may not support transactions, or may deny access to them.
            Err(error) if own.is_none() => {
                to_stderr!("transactions are not measured: {}: {error:#}", case.name());
                break;
            }
            Err(error) => return Err(error.context(case.name())),
        }
    }
    Ok(all)
}

/// Converts a share of the base case's throughput to a rate; `None` if that case has not run.
fn with_rate(mut case: Case, base: Option<f64>) -> Option<Case> {
    if let Load::ShareOfBase(share) = case.load {
        case.load = Load::Rate(base? * share);
    }
    Some(case)
}
