//! CPU and memory usage of the brokers, from their `/metrics`, and of this process.

use std::time::Duration;

use harness_kafka::metrics;
use harness_run::testbed::Testbed;
use nix::sys::resource::{UsageWho, getrusage};

const WITHIN: Duration = Duration::from_secs(5);

/// Cumulative resource usage.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// CPU seconds of all brokers; `None` if any does not report them.
    pub brokers_cpu: Option<f64>,
    /// Peak resident bytes of the largest broker.
    pub memory_max: Option<f64>,
    /// CPU seconds of this process.
    pub client_cpu: f64,
}

pub async fn now(testbed: &Testbed) -> Usage {
    let mut brokers_cpu = (!testbed.admin.is_empty()).then_some(0.0);
    let mut memory_max = None::<f64>;
    for (_, address) in &testbed.admin {
        let samples = metrics::scrape(address, WITHIN).await.unwrap_or_default();
        let cpu = samples.get("process_cpu_seconds_total").copied();
        brokers_cpu = brokers_cpu.zip(cpu).map(|(sum, cpu)| sum + cpu);
        if let Some(&bytes) = samples.get("process_max_resident_memory_bytes") {
            memory_max = Some(memory_max.unwrap_or(0.0).max(bytes));
        }
    }
    Usage {
        brokers_cpu,
        memory_max,
        client_cpu: cpu_of(UsageWho::RUSAGE_SELF),
    }
}

/// CPU seconds of the calling thread.
pub fn thread_cpu() -> f64 {
    cpu_of(UsageWho::RUSAGE_THREAD)
}

fn cpu_of(who: UsageWho) -> f64 {
    let Ok(usage) = getrusage(who) else {
        return 0.0;
    };
    let cpu = usage.user_time() + usage.system_time();
    cpu.tv_sec() as f64 + cpu.tv_usec() as f64 / 1e6
}
