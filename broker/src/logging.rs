//! Logging setup, and the `--log` filter.

use tracing_subscriber::EnvFilter;

/// Maps the paths that the manual shows for `--log` to the crates' log targets.
const TARGETS: &[(&str, &str)] = &[
    ("broker::api", "broker_server::api"),
    ("broker::group", "broker_server::coordinator"),
    ("broker::group", "broker_rules::group"),
    ("broker::locks", "broker_runtime::locks"),
    ("broker::log", "broker_log"),
    ("broker::log::keeper", "broker_log::cleaner"),
    ("broker::log::replayed", "broker_log::recovered"),
    ("broker::meta", "broker_meta"),
    ("broker::net", "broker_runtime::net"),
    ("broker::net::contain", "broker_runtime::contain"),
    ("broker::producer::ids", "broker_server::api::producer_ids"),
    ("broker::replica", "broker_server::replica"),
    (
        "broker::replica::actor::mending",
        "broker_server::replica::actor::repair",
    ),
    (
        "broker::replica::manager",
        "broker_server::replica::incarnation",
    ),
    ("broker::storage", "broker_runtime::storage"),
];

pub(crate) fn start(filter: &str) -> Result<(), String> {
    let filter = EnvFilter::try_new(with_crates(filter)).map_err(|error| {
        format!("--log: {filter:?} is not a filter such as info or broker::replica=debug: {error}")
    })?;
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(std::io::IsTerminal::is_terminal(&std::io::stderr()))
        .init();
    Ok(())
}

fn with_crates(filter: &str) -> String {
    let mut all = filter.to_owned();
    for directive in filter.split(',') {
        for (module, target) in TARGETS {
            if let Some(rest) = directive.strip_prefix(module) {
                all += &format!(",{target}{rest}");
            }
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use tracing::{Level, enabled};

    use super::*;

    #[test]
    fn a_filter_reaches_the_crate_behind_a_module() {
        let filter = with_crates("warn,broker=info,broker::replica::actor=debug");
        let lines = tracing_subscriber::fmt().with_env_filter(filter).finish();
        tracing::subscriber::with_default(lines, || {
            assert!(enabled!(target: "broker_server::replica::actor", Level::DEBUG));
            assert!(!enabled!(target: "broker_server::replica::fetcher", Level::DEBUG));
            assert!(enabled!(target: "broker_log::wal", Level::INFO));
        });
    }
}
