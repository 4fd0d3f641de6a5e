//! The kernel's counters of a broker's processes, which show whether they lack CPU or memory.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{AgentReply, host};

/// See [`crate::AgentCommand::ProcessCounters`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::Args)]
#[non_exhaustive]
pub struct Listeners {
    /// The TCP port on which the processes listen
    #[arg(long)]
    pub port: u16,
}

impl Listeners {
    /// Describes the request.
    pub fn new(port: u16) -> Self {
        Self { port }
    }
}

/// How long a thread has run, and has waited for a CPU.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ThreadTimes {
    /// Its time on a CPU.
    pub ran: Duration,
    /// The time in which it could have run, but had no CPU.
    pub waited: Duration,
    /// Whether it has or wants a CPU now. The kernel adds a wait only when it has ended.
    #[serde(default)]
    pub is_runnable: bool,
}

impl ThreadTimes {
    /// Describes them.
    pub fn new(ran: Duration, waited: Duration) -> Self {
        Self {
            ran,
            waited,
            is_runnable: false,
        }
    }

    fn parse(schedstat: &str) -> Option<Self> {
        let mut fields = schedstat.split_whitespace();
        let ran = Duration::from_nanos(fields.next()?.parse().ok()?);
        let waited = Duration::from_nanos(fields.next()?.parse().ok()?);
        Some(Self::new(ran, waited))
    }
}

/// The times of threads since they began, by the threads' ids.
pub type Threads = BTreeMap<i32, ThreadTimes>;

/// It is empty if the process has exited, or the system keeps no such statistics.
pub fn threads_of(pid: u32) -> Threads {
    let read = |thread: i32| {
        let text = |name| fs::read_to_string(format!("/proc/{pid}/task/{thread}/{name}")).ok();
        let mut times = ThreadTimes::parse(&text("schedstat")?)?;
        // The state follows the name, which may hold spaces and brackets.
        times.is_runnable = text("stat")?.rsplit_once(") ")?.1.starts_with('R');
        Some((thread, times))
    };
    let threads = host::numbered_entries(&format!("/proc/{pid}/task"));
    threads.filter_map(read).collect()
}

/// How long each thread that is in both readings has run and waited between them, and whether it
/// was runnable at both.
pub fn times_between(before: &Threads, after: &Threads) -> impl Iterator<Item = ThreadTimes> {
    after.iter().filter_map(move |(id, times)| {
        let earlier = before.get(id)?;
        Some(ThreadTimes {
            ran: times.ran.saturating_sub(earlier.ran),
            waited: times.waited.saturating_sub(earlier.waited),
            is_runnable: times.is_runnable && earlier.is_runnable,
        })
    })
}

/// One reading of the counters of some processes, and of their machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct ProcessCounters {
    /// It is empty if no process was found.
    pub threads: Threads,
    /// Their page faults that had to wait for a disk.
    pub major_faults: u64,
    /// The bytes that they have read from a disk, and not from the page cache.
    pub read_bytes: u64,
    /// A number that grows whenever the kernel takes pages away for lack of memory.
    pub reclaims: u64,
}

impl ProcessCounters {
    /// Reads the counters of these processes.
    pub fn of(pids: impl IntoIterator<Item = u32>) -> Self {
        let text = |path: &str| fs::read_to_string(path).unwrap_or_default();
        let mut counters = Self {
            reclaims: reclaims(&text("/proc/vmstat")),
            ..Self::default()
        };
        for pid in pids {
            counters.threads.extend(threads_of(pid));
            let stat = text(&format!("/proc/{pid}/stat"));
            counters.major_faults += major_faults(&stat).unwrap_or(0);
            counters.read_bytes += counter(&text(&format!("/proc/{pid}/io")), "read_bytes:");
        }
        counters
    }

    /// An agent's reply to [`Listeners`].
    pub(crate) fn reply_to(request: Listeners) -> AgentReply {
        let pids = host::listeners(request.port).into_iter();
        let counters = Self::of(pids.map(i32::cast_unsigned));
        AgentReply::reporting(counters)
    }
}

/// The number in the line `NAME NUMBER`, or 0 if the kernel has no such counter.
fn counter(text: &str, name: &str) -> u64 {
    let mut lines = text.lines().filter_map(|line| line.split_once(' '));
    let found = lines.find(|(first_word, _)| *first_word == name);
    found
        .and_then(|(_, number)| number.parse().ok())
        .unwrap_or(0)
}

/// The pages that were reclaimed for lack of memory, and not at somebody's request.
fn reclaims(vmstat: &str) -> u64 {
    let pages = |name| counter(vmstat, name);
    let of_machine = pages("pgsteal_kswapd") + pages("pgsteal_direct");
    // Only these include what a cgroup's limit has caused. Linux has had them since 5.8.
    let all = pages("pgsteal_anon") + pages("pgsteal_file");
    of_machine.max(all.saturating_sub(pages("pgsteal_proactive")))
}

fn major_faults(stat: &str) -> Option<u64> {
    /// The position of `majflt` among the fields that follow the name, which may hold spaces.
    const MAJOR_FAULTS: usize = 9;
    let (_, fields) = stat.rsplit_once(") ")?;
    fields.split(' ').nth(MAJOR_FAULTS)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener};

    use super::*;

    #[test]
    fn the_kernels_files_are_read() {
        let stat = "7 (a (b) c) S 1 7 7 0 -1 4194560 903 11 42 5 0 0";
        assert_eq!(major_faults(stat), Some(42));
        assert_eq!(
            reclaims("pgscan_direct 9\npgsteal_kswapd 3\npgsteal_direct 4\n"),
            7
        );
        assert_eq!(reclaims("pgsteal_proactive 50\npgsteal_file 50\n"), 0);
        assert_eq!(reclaims("pgsteal_proactive 50\npgsteal_file 52\n"), 2);
        let times = ThreadTimes::new(Duration::from_micros(5), Duration::from_micros(2));
        assert_eq!(ThreadTimes::parse("5000 2000 9\n"), Some(times));
    }

    #[test]
    fn a_process_is_found_by_its_port() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let threads = |port| {
            let reply = ProcessCounters::reply_to(Listeners::new(port));
            reply.report::<ProcessCounters>().unwrap().threads
        };
        let own_id = std::process::id().cast_signed();
        assert!(threads(listener.local_addr().unwrap().port()).contains_key(&own_id));
        assert!(threads(0).is_empty());
    }
}
