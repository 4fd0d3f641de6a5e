//! The flags that choose the client library and its protocols, and what they exclude.

use harness_kafka::kafka::TransactionVersion;
use harness_workload::workloads::{CLIENT_LIBRARY, DELETE_RECORDS, WorkloadSpec};

use super::{RunOptions, RuntimeName, Workload, flags};

impl RunOptions {
    /// As much of the workload as these flags depend on.
    pub fn protocols(&self) -> WorkloadSpec {
        let mut flags = self.settings.clone();
        flags.derive(&flags::MEMBERS, Some(self.members()));
        WorkloadSpec {
            flags,
            ..WorkloadSpec::default()
        }
    }

    /// Whether the run's transactions may be of version 1, in which producers add partitions.
    pub(super) fn may_add_partitions(&self) -> bool {
        let spec = self.protocols();
        let is_own = self.runtime() == RuntimeName::Sim || spec.asks_for_own_client();
        let version = spec.transaction_version();
        self.get(&flags::TRANSACTIONS) && version.map_or(!is_own, |it| it == TransactionVersion::V1)
    }

    /// Whether the harness's own client runs against a real cluster.
    pub(super) fn has_own_client_on_real_cluster(&self) -> bool {
        self.runtime() != RuntimeName::Sim && self.protocols().asks_for_own_client()
    }

    pub(super) fn validate_protocols(&self) -> Result<(), String> {
        let spec = self.protocols();
        let is_librdkafka = spec.flags.text(&CLIENT_LIBRARY) == Some("librdkafka");
        let (is_own, processes) = (self.has_own_client_on_real_cluster(), spec.processors() > 0);
        let own = "the harness's own client (--client-library own, --transaction-version 2, \
                   --random-versions, --random-arguments)";
        let options = self.own_client_only();
        let why = match () {
            () if is_librdkafka && self.runtime() == RuntimeName::Sim => {
                "--client-library librdkafka cannot run in --runtime sim; leave it out".to_owned()
            }
            () if !is_own && self.runtime() != RuntimeName::Sim && !options.is_empty() => {
                format!("{options} needs --runtime sim, or --client-library own")
            }
            () if is_librdkafka && self.get(&flags::RANDOM_VERSIONS) => {
                "--random-versions needs --client-library own".to_owned()
            }
            () if is_librdkafka && self.get(&flags::RANDOM_ARGUMENTS) => {
                "--random-arguments needs --client-library own".to_owned()
            }
            () if is_librdkafka && is_own => {
                "--transaction-version 2 needs --client-library own: librdkafka has only version 1"
                    .to_owned()
            }
            () if is_own && self.get(&flags::WORKLOAD) == Workload::LargeBatch => {
                format!("{own} has no --workload large-batch; use librdkafka")
            }
            () if is_own && self.has_existing_topic() => {
                format!("{own} cannot share an existing topic (--topic); use librdkafka")
            }
            () if is_own && !self.access.tuning.is_empty() => format!(
                "{own} takes only the security settings of --client-config and \
                 --client-config-file; remove the other settings, or use librdkafka"
            ),
            () if processes && self.has_existing_topic() => {
                "--processors needs a second topic, and so excludes --topic".to_owned()
            }
            () if processes && spec.flags.get(&DELETE_RECORDS) => {
                "--processors must read every message, and so excludes --delete-records".to_owned()
            }
            () => return Ok(()),
        };
        Err(why)
    }
}
