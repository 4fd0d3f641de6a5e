//! Gross failures: a driver or a proxy makes the reference broker fail in an obvious way. The
//! harness tests it as an external cluster, with no hint, and must report the expected verdict and
//! first sentence.

mod cases;
mod defects;

use std::fmt::Write as _;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Instant;

use anyhow::Context as _;
use checker_base::suggest::nearest;
use checker_verdict::Conclusion;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};

pub(super) use cases::{CASES, Case};
use defects::Gross;
use harness_base::pool::Pool;
use harness_base::program::quoted;
use harness_hunt::runner::{Job, Runner};
use harness_kafka::wire::KafkaProxy;
use harness_options::{RunOptions, schedule_of};

/// A small run: these failures need no load to show.
const FLAGS: [&str; 9] = [
    "--messages=1000",
    "--batch=50",
    "--size=100..200",
    "--partitions=3",
    "--producers=2",
    "--trickles=1",
    "--consumers=1",
    "--delivery-timeout=10",
    "--recovery-limit=10",
];
/// Concurrent cases. They spend most of their time waiting.
const AT_ONCE: usize = 3;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Row {
    pub name: String,
    pub verdict: Conclusion,
    pub sentence: String,
    /// Whether the verdict and its first sentence are as expected.
    pub as_expected: bool,
    pub seconds: f64,
}

pub(super) fn parse_name(text: &str) -> Result<String, String> {
    let names = || CASES.iter().map(|case| case.name).chain(["all"]);
    match nearest(text, names()) {
        _ if names().any(|name| name == text) => Ok(text.to_owned()),
        Some(near) => Err(format!("unknown gross failure; did you mean `{near}`?")),
        None => Err(format!(
            "unknown gross failure; expected one of {}",
            Vec::from_iter(names()).join(", ")
        )),
    }
}

/// Runs each case once, storing the runs under `out`.
pub(super) fn run_all(cases: &[&'static Case], seed: u64, out: &Path) -> anyhow::Result<Vec<Row>> {
    let tokio = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runner = &Arc::new(Runner::new(Pool::of(1), true, harness::brief_observer()));
    let rows = stream::iter(cases).map(|case| async move {
        let row = run(case, seed, &out.join(case.name), runner.clone()).await;
        let row = row.with_context(|| format!("gross failure {}", case.name))?;
        let mark = if row.as_expected {
            ""
        } else {
            "NOT AS EXPECTED: "
        };
        to_stderr!("{:18} {mark}{}", row.name, row.sentence);
        anyhow::Ok(row)
    });
    let tokio = tokio.context("cannot start the async runtime")?;
    tokio.block_on(rows.buffered(AT_ONCE).try_collect())
}

async fn run(case: &Case, seed: u64, out: &Path, runner: Arc<Runner>) -> anyhow::Result<Row> {
    let began = Instant::now();
    // The driver's directory holds the broker logs, so it is kept with the run.
    let dir = out.join("cluster");
    if dir.exists() {
        std::fs::remove_dir_all(&dir)
            .with_context(|| format!("{} already exists", dir.display()))?;
    }
    std::fs::create_dir_all(&dir)
        .with_context(|| format!("{} cannot be created", dir.display()))?;
    let listeners = free_addresses(case.brokers)?;
    let proxy =
        |defect| KafkaProxy::failing(listeners[0][0], Gross::new(defect, dir.join("trigger")));
    let proxy = case.defect.map(proxy).transpose()?;
    let driver = dir.join("driver.toml");
    std::fs::write(
        &driver,
        driver_file(case, &listeners, proxy.as_ref().map(|it| it.address))?,
    )?;
    let mut arguments = vec![
        format!("--driver={}", driver.display()),
        format!("--out={}", out.display()),
    ];
    arguments.extend(FLAGS.iter().chain(case.flags).map(|&flag| flag.to_owned()));
    let run = move || {
        anyhow::ensure!(!runner.is_interrupted(), "interrupted");
        let args = &RunOptions::parsed(arguments).map_err(anyhow::Error::msg)?;
        let schedule = schedule_of(args, seed)?;
        let finished = runner.run(Job { args, schedule })?;
        finished
            .filter(|_| !runner.is_interrupted())
            .context("interrupted")
    };
    let verdict = tokio::task::spawn_blocking(run).await??.outcome.verdict;
    for id in 1..=case.brokers {
        // A broker that never started has no data directory.
        let _ = std::fs::remove_dir_all(dir.join(format!("data-{id}")));
    }
    let sentence = verdict
        .sentence
        .split_inclusive(". ")
        .next()
        .unwrap_or_default()
        .trim_end();
    Ok(Row {
        name: case.name.to_owned(),
        as_expected: verdict.verdict == case.verdict && matches(case.sentence, sentence),
        verdict: verdict.verdict,
        sentence: sentence.to_owned(),
        seconds: began.elapsed().as_secs_f64(),
    })
}

/// Picks each broker's client, replication, controller and admin addresses.
fn free_addresses(brokers: u32) -> std::io::Result<Vec<[SocketAddr; 4]>> {
    // Linux gives outgoing connections ports from 32768 on, so a lower one stays free while its
    // broker is down. Cases run at once, so none is tried twice; the process id keeps two
    // harnesses apart.
    static TRIED: AtomicU16 = AtomicU16::new(0);
    let host = Ipv4Addr::new(127, 0, 0, 2);
    let first = 20_000 + (std::process::id() % 60) as u16 * 200;
    let ports = std::iter::repeat_with(|| first + TRIED.fetch_add(1, Ordering::Relaxed));
    let ports = ports.take_while(|port| *port < 32_768);
    let free = ports.filter_map(|port| TcpListener::bind((host, port)).ok());
    let held = Vec::from_iter(free.take(brokers as usize * 4));
    if held.len() < brokers as usize * 4 {
        return Err(std::io::ErrorKind::AddrInUse.into());
    }
    let addresses: Vec<SocketAddr> = held
        .iter()
        .map(TcpListener::local_addr)
        .collect::<Result<_, _>>()?;
    Ok(addresses.as_chunks().0.to_vec())
}

fn driver_file(
    case: &Case,
    listeners: &[[SocketAddr; 4]],
    proxy: Option<SocketAddr>,
) -> anyhow::Result<String> {
    let program = harness_base::invocation::executable()
        .context("cannot find the harness's own executable")?;
    let program = quoted(
        program
            .to_str()
            .context("this program's path is not UTF-8")?,
    );
    let voters = (1..)
        .zip(listeners)
        .map(|(id, at)| format!("{id}@{}", at[2]));
    let voters = Vec::from_iter(voters).join(",");
    let (mut flags, mut nodes) = (String::new(), String::new());
    for (id, [client, replication, controller, admin]) in (1..).zip(listeners) {
        let advertised = proxy.unwrap_or(*client);
        writeln!(
            flags,
            "{id}) FLAGS='--client-listen={client} --client-advertised={advertised} \
             --replication-listen={replication} --replication-advertised={replication} \
             --controller-listen={controller} --admin-listen={admin}';;"
        )?;
        write!(nodes, "\n[[node]]\nid = {id}\naddress = \"{advertised}\"\n")?;
    }
    let start = format!(
        "echo >>starts-$NODE_ID; STARTS=$(wc -l <starts-$NODE_ID); DATA=data-$NODE_ID\n{}\n\
         case $NODE_ID in\n{flags}esac\n\
         {program} broker --id=$NODE_ID --voters={voters} --data-dir=$DATA $FLAGS \
         --group-initial-rebalance-delay-ms=0 >>log-$NODE_ID 2>&1 &\n\
         echo $! >pid-$NODE_ID",
        case.before_start
    );
    Ok(format!(
        "keeps-data = true\n[commands]\nstart = {}\nkill = 'kill -KILL $(cat pid-$NODE_ID)'\n\
         logs = 'cat log-$NODE_ID'\n{nodes}",
        toml::Value::String(start)
    ))
}

/// Whether `text` matches `pattern`, in which `*` matches any text.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((head, rest)) = pattern.split_once('*') else {
        return pattern == text;
    };
    let mut tails = text
        .strip_prefix(head)
        .into_iter()
        .flat_map(|text| (0..=text.len()).filter_map(|skipped| text.get(skipped..)));
    tails.any(|tail| matches(rest, tail))
}

pub(super) fn markdown(rows: &[Row]) -> String {
    let mut page = String::from(
        "\n## Gross failures\n\nA driver or a proxy makes the reference broker fail, and the \
         harness tests it once as an external cluster. Each case has an expected verdict and \
         first sentence. `cargo xtask matrix --gross NAME` runs one.\n\n\
         | name | what happens | as expected | seconds | first sentence |\n\
         |---|---|---|---:|---|\n",
    );
    for case in &CASES {
        if let Some(row) = rows.iter().find(|row| row.name == case.name) {
            let expected = match row.as_expected {
                true => "yes".to_owned(),
                false => format!("**no**: `{}`", case.sentence),
            };
            let (name, about, seconds) = (case.name, case.about, row.seconds);
            // Writing into a string cannot fail.
            let _ = writeln!(
                page,
                "| {name} | {about} | {expected} | {seconds:.0} | {} |",
                row.sentence
            );
        }
    }
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_text_and_the_rest_for_itself() {
        assert!(matches(
            "* lost: topic * is gone.",
            "7 lost: topic t is gone."
        ));
        assert!(!matches(
            "* lost: topic * is gone.",
            "7 lost: topic t is gone. Or not."
        ));
        assert!(!matches("Invalid: *", "Valid: all"));
    }
}
