//! `--broker-config-file`: the settings of a user's own `server.properties`.

use std::path::Path;

use harness_cluster::target::Setting;
use harness_security::Properties;

/// The beginnings of the names that belong to one machine of the user's, or need its files. The
/// target file decides these.
const OF_THE_DEPLOYMENT: [&str; 25] = [
    "node.id",
    "broker.id",
    "broker.rack",
    "process.roles",
    "log.dir",
    "metadata.log.dir",
    "listener",
    "advertised.",
    "early.start.listeners",
    "controller.listener.names",
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
    "control.plane.listener.name",
    "inter.broker.listener.name",
    "host.name",
    "port",
    "zookeeper.connect",
    "security.",
    "ssl.",
    "sasl.",
    "super.users",
    "principal.builder.class",
    "authorizer.class.name",
    "metric.reporters",
    "kafka.metrics.reporters",
];

/// Returns the settings that the brokers get, and the names of the others.
pub(super) fn read(path: &Path) -> Result<(Vec<Setting>, Vec<String>), String> {
    let mut all = Properties::within(Path::new("."));
    all.read(path)
        .map_err(|error| format!("--broker-config-file: {error}"))?;
    let (mut taken, mut left) = (Vec::new(), Vec::new());
    for it in all.rest() {
        let is_timeout = it.key.ends_with(".ms");
        if OF_THE_DEPLOYMENT
            .iter()
            .any(|start| it.key.starts_with(start))
            && !is_timeout
        {
            left.push(it.key);
        } else if it.key.contains(|c: char| !c.is_ascii_graphic())
            || it.value.contains(['\n', '\r'])
        {
            return Err(format!(
                "{}: write a setting as NAME=VALUE, without a line break",
                it.place
            ));
        } else {
            taken.push((it.key, it.value));
        }
    }
    Ok((taken, left))
}

#[cfg(test)]
mod tests {
    use crate::options::{RunOptions, flags};

    fn settings(file: &[u8], more: &str) -> Result<String, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("server.properties");
        std::fs::write(&path, file).unwrap();
        let words = format!(
            "--target=kafka --broker-config-file={} {more}",
            path.display()
        );
        let mut run = RunOptions::parsed(words.split_whitespace().map(str::to_owned))?;
        // A hunt reads them for each plan.
        run.read_secrets().and_then(|()| run.read_secrets())?;
        let all = run.get(&flags::BROKER_CONFIG).into_iter();
        Ok(Vec::from_iter(all.map(|(name, value)| format!("{name}={value}"))).join(" "))
    }

    #[test]
    fn the_flag_overrides_the_file_and_the_target_keeps_its_addresses() {
        let file = "\u{feff}# ours\r\nnode.id=7\r\nlog.dirs=/srv\r\nnum.io.threads : 4\r\n\
                    listeners=A://a:1,\\\r\n  B://b:2\r\nzookeeper.connection.timeout.ms=9\r\n";
        let taken = "num.io.threads=4 zookeeper.connection.timeout.ms=9";
        assert_eq!(settings(file.as_bytes(), "").unwrap(), taken);
        let overridden = settings(file.as_bytes(), "--broker-config=num.io.threads=2");
        assert_eq!(
            overridden.unwrap(),
            "zookeeper.connection.timeout.ms=9 num.io.threads=2"
        );
    }

    #[test]
    fn a_value_cannot_add_a_line_to_the_brokers_file() {
        let error = settings(b"a=1\nb=2\\nlog.dirs=/", "").unwrap_err();
        assert!(
            error.contains("server.properties:2: write a setting"),
            "{error}"
        );
    }
}
