//! The manual's table of the limits of a run.

use std::time::Duration;

use checker_base::duration::with_unit;
use harness_base::limits::values::{
    LEAST_RESPONSE, LEAST_SILENCE, LEAST_START, LEAST_STOP, LEAST_VISIBILITY, RECOVERIES_PER_START,
    RESPONSES_PER_RECOVERY,
};
use harness_base::limits::{Given, LimitKind};

fn purpose(kind: LimitKind) -> &'static str {
    match kind {
        LimitKind::Response => "one response, before the first fault and after the last",
        LimitKind::Silence => "the next record of a read after the faults",
        LimitKind::Visibility => "acknowledged records to become visible to a final read",
        LimitKind::Start => "the start of a cluster, a broker, an application or an adapter",
        LimitKind::Stop => "a graceful stop, after which a broker is killed",
        LimitKind::Failover => "an acknowledgement while one broker is down",
        LimitKind::Exit => "the end of the command of `harness exec`, after the faults",
        _ => "leaders, full ISRs, writes and the progress of groups after the last fault",
    }
}

fn rule(kind: LimitKind) -> String {
    match kind {
        LimitKind::Response => format!(
            "the flag; otherwise half of the recovery limit, and at least {}",
            with_unit(LEAST_RESPONSE)
        ),
        LimitKind::Silence => format!(
            "the recovery limit, and at least the response limit and {}",
            with_unit(LEAST_SILENCE)
        ),
        LimitKind::Visibility => format!("the flag plus {}", with_unit(LEAST_VISIBILITY)),
        LimitKind::Start => format!(
            "the flag; otherwise {RECOVERIES_PER_START} recovery limits, and at least {} and twice \
             a target file's `start-timeout-seconds`",
            with_unit(LEAST_START)
        ),
        LimitKind::Stop => format!("the recovery limit, and at least {}", with_unit(LEAST_STOP)),
        LimitKind::Failover | LimitKind::Exit => "the flag".to_owned(),
        _ => format!("the flag, and at least {RESPONSES_PER_RECOVERY} response times"),
    }
}

/// The table of the limits in the manual, as Markdown.
pub fn table() -> String {
    let mut table = "| limit | what it waits for | flag | default | value |\n".to_owned();
    table += "|---|---|---|---|---|\n";
    for &kind in LimitKind::ALL {
        let default = match Given::default().time(kind, Duration::ZERO) {
            Duration::ZERO => "off".to_owned(),
            time => with_unit(time),
        };
        table += &format!(
            "| {} | {} | `--{}` | {default} | {} |\n",
            kind.name(),
            purpose(kind),
            kind.flag(),
            rule(kind)
        );
    }
    table
}
