//! Reads how much of the machine is in use.

use std::fs::read_to_string;
use std::time::Instant;

use super::cores;

/// The unit of `/proc/stat`, on every architecture that Linux supports.
const TICKS_PER_SECOND: f64 = 100.0;

#[derive(Clone, Copy)]
pub(super) struct Sample {
    pub at: Instant,
    pub cores: f64,
    /// These cores' share of the whole machine's CPU time, since some earlier time.
    pub cpu_seconds: f64,
    /// It counts against a quota, if there is one. Containers of the host's Docker are not in it.
    pub cpu_seconds_of_cgroup: f64,
    pub free_bytes: f64,
}

impl Sample {
    /// `None` if the kernel does not tell.
    pub fn now() -> Option<Self> {
        let (at, cores) = (Instant::now(), cores());
        let stat = read_to_string("/proc/stat").ok()?;
        let of_cores = stat.lines().skip(1);
        let all_cores = of_cores.filter(|line| line.starts_with("cpu")).count();
        let of_machine = busy_ticks(stat.lines().next()?)? / TICKS_PER_SECOND;
        let microseconds = number_after("/sys/fs/cgroup/cpu.stat", "usage_usec");
        let free_bytes = number_after("/proc/meminfo", "MemAvailable:")? * 1024.0;
        Some(Self {
            at,
            cores: cores as f64,
            cpu_seconds: of_machine * cores as f64 / all_cores as f64,
            cpu_seconds_of_cgroup: microseconds.unwrap_or(0.0) / 1e6,
            free_bytes: free_in_cgroup().map_or(free_bytes, |own| own.min(free_bytes)),
        })
    }

    /// Whichever is fuller, the machine or the quota.
    pub fn cpu_seconds_since(&self, earlier: &Self) -> f64 {
        let of_cgroup = self.cpu_seconds_of_cgroup - earlier.cpu_seconds_of_cgroup;
        of_cgroup.max(self.cpu_seconds - earlier.cpu_seconds)
    }
}

/// Time that the hypervisor has stolen counts as busy, because brokers wait during it.
fn busy_ticks(line: &str) -> Option<f64> {
    let ticks = line.split_whitespace().skip(1).take(8);
    let ticks = Vec::from_iter(ticks.map_while(|number| number.parse::<f64>().ok()));
    let [user, nice, system, _idle, _waiting, irq, soft_irq, stolen] = ticks[..] else {
        return None;
    };
    Some(user + nice + system + irq + soft_irq + stolen)
}

/// The kernel takes the page cache back when it has to, so only anonymous memory is in use.
fn free_in_cgroup() -> Option<f64> {
    let limit = number_after("/sys/fs/cgroup/memory.max", "")?;
    Some(limit - number_after("/sys/fs/cgroup/memory.stat", "anon ")?)
}

fn number_after(path: &str, name: &str) -> Option<f64> {
    let text = read_to_string(path).ok()?;
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}
