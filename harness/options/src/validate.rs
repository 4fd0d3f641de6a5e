//! Rejects flags that conflict, or that the target, the runtime or this machine does not support.
//! Each error names the flags and the fix.

use nemesis_core::{Capability, FaultKind, Platform};

use super::DurabilityName;
use super::RuntimeName;
use super::SubVia;
use super::Target;
use super::Workload;
use super::{NemesisList, RunOptions, flags};
use harness_cluster::runtime::doctor;
use harness_run::MIN_ISR;

/// Rejects a list without any `HOST:PORT`. Clients skip the unusable addresses of other lists.
pub fn check_bootstrap(addresses: &str) -> Result<(), String> {
    let is_usable = |address: &str| {
        let parts = address.trim().rsplit_once(':');
        parts.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
    };
    match addresses.split(',').any(is_usable) {
        true => Ok(()),
        false => Err(format!(
            "--bootstrap {addresses}: expected HOST:PORT, such as localhost:9092"
        )),
    }
}

/// Rejects a clock fault in `wanted` if the target's clock cannot be skewed on `platform`.
pub(crate) fn check_clock(
    target: Target,
    platform: Platform,
    wanted: &[FaultKind],
) -> Result<(), String> {
    if platform == Platform::Sim || !wanted.iter().any(|it| it.needs(Capability::Clocks)) {
        return Ok(());
    }
    if target == Target::Broker {
        return Err(
            "--nemesis clock needs --target kafka or --runtime sim: it uses libfaketime, which \
                 the reference broker's image does not have"
                .to_owned(),
        );
    }
    if platform != Platform::Docker {
        return Err("--nemesis clock needs --runtime docker".to_owned());
    }
    Ok(())
}

impl RunOptions {
    /// `--broker-binary` applies only where the harness starts a program of this machine.
    fn validate_broker_binary(&self) -> Result<(), String> {
        let other = match self.runtime() {
            RuntimeName::External => "an external cluster".to_owned(),
            _ if self.target() == Target::Kafka && self.runs_image() => {
                format!("{} in Docker; give --image", self.target_flag())
            }
            RuntimeName::Sim => {
                "--runtime sim, which runs the broker inside the harness".to_owned()
            }
            _ => return Ok(()),
        };
        match self.get(&flags::BROKER_BINARY) {
            None => Ok(()),
            Some(_) => Err(format!("--broker-binary excludes {other}")),
        }
    }

    fn validate_clients(&self) -> Result<(), String> {
        if self.groupless && (self.has_group() || self.get(&flags::CHANGE_TOPICS)) {
            return Err(
                "this --broker-binary supports neither consumer groups nor topic changes; omit \
                 --members, --sub-via subscribe and --change-topics, or use a newer build"
                    .to_owned(),
            );
        }
        if self.get(&flags::SUB_VIA) == SubVia::Subscribe && self.members() > 0 {
            return Err(
                "--members needs --sub-via assign; with subscribe, --consumers sets the size of \
                 the group"
                    .to_owned(),
            );
        }
        if self.get(&flags::CHANGE_TOPICS) && self.get(&flags::WORKLOAD) == Workload::LargeBatch {
            return Err("--change-topics needs a workload other than large-batch".to_owned());
        }
        if self.get(&flags::TRANSACTIONS)
            && (!self.idempotence() || self.get(&flags::WORKLOAD) == Workload::LargeBatch)
        {
            return Err(
                "--transactions needs acks=all, idempotence, and a workload other than large-batch"
                    .to_owned(),
            );
        }
        if self.has_group() && self.get(&flags::WORKLOAD) == Workload::LargeBatch {
            return Err("--workload large-batch does not support consumer groups".to_owned());
        }
        let wanted = self.nemesis().0;
        // The harness's own clients can be killed and frozen, but a proxy cannot tell them apart.
        let has_tasks =
            self.has_own_client_on_real_cluster() && self.protocols().command().is_none();
        let needs_process =
            |kind: &&FaultKind| kind.needs_client_ids() && !(kind.is_of_clients() && has_tasks);
        let of_places = wanted.iter().find(needs_process);
        if let (Some(kind), false) = (of_places, self.has_places()) {
            let needs = match self.get(&flags::WORKLOAD) {
                Workload::LargeBatch => "a workload with several clients, not large-batch",
                _ => "librdkafka's clients, not --client-library own or a flag that implies it",
            };
            return Err(format!("--nemesis {kind} needs {needs}"));
        }
        let slow = self.get(&flags::SLOW_CONSUMERS);
        let all = self.get(&flags::CONSUMERS);
        if slow > all {
            return Err(format!("--slow-consumers {slow} exceeds --consumers {all}"));
        }
        Ok(())
    }

    fn validate_faults(&self) -> Result<(), String> {
        self.validate_requests()?;
        let (platform, wanted) = (self.platform(), self.nemesis());
        // An external cluster has no clock faults, whichever broker it runs.
        if platform != Platform::External {
            check_clock(self.target(), platform, &wanted.0)?;
        }
        let missing = |kind: &&FaultKind| kind.fidelity(platform).is_none();
        let Some(kind) = wanted.0.iter().find(missing) else {
            return Ok(());
        };
        let offered: Vec<&str> = kind
            .platforms()
            .filter(|it| *it != Platform::External)
            .map(Platform::name)
            .collect();
        let offered = offered.join(" or ");
        Err(match platform {
            Platform::External => format!(
                "--nemesis {kind} needs a cluster that the harness starts (--runtime {offered}), \
                 not an external cluster"
            ),
            _ => format!("--nemesis {kind} needs --runtime {offered}"),
        })
    }

    fn validate_kubernetes(&self) -> Result<(), String> {
        let why = match (self.get(&flags::KUBERNETES), self.get(&flags::SELECTOR)) {
            (Some(_), None) => {
                "--kubernetes needs --selector LABELS, which names the pods of the cluster to test"
            }
            (None, Some(_)) => {
                "--selector needs --kubernetes CONTEXT/NAMESPACE; no context is assumed"
            }
            _ => return Ok(()),
        };
        Err(why.to_owned())
    }

    fn validate_external(&self) -> Result<(), String> {
        if self.runtime() != RuntimeName::External {
            return Ok(());
        }
        self.get(&flags::BOOTSTRAP)
            .as_deref()
            .map_or(Ok(()), check_bootstrap)?;
        if !self.odd().is_empty() {
            return Err(
                "--odd needs a cluster that the harness starts, not an external cluster".to_owned(),
            );
        }
        if self.get(&flags::BOOTSTRAP).is_none() && !self.is_driven() {
            return Err(
                "--runtime external needs --bootstrap HOST:PORT,..., --driver FILE or --compose \
                 FILE"
                    .to_owned(),
            );
        }
        let wanted = self.nemesis();
        let needs_driver = |kind: &&FaultKind| kind.needs_brokers();
        if let (Some(kind), false) = (wanted.0.iter().find(needs_driver), self.is_driven()) {
            return Err(format!(
                "--nemesis {kind} needs control of the brokers (--driver FILE, --compose FILE, \
                 --target FILE); --bootstrap offers only request faults, client faults, \
                 reassign and elect-leaders"
            ));
        }
        if self.is_given(&flags::SEEDED_BUG) {
            return Err(
                "--seeded-bug needs a cluster that the harness starts, not an external cluster"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// Rejects disk faults if this machine does not support them.
    fn validate_disks(&self, platform: Platform, wanted: &NemesisList) -> Result<(), String> {
        let of_disks = wanted.0.iter().find(|kind| kind.is_of_disks());
        let platform = self
            .get(&flags::COMPOSE)
            .as_ref()
            .map_or(platform, |_| Platform::Docker);
        let (Platform::Docker | Platform::Namespaces, Some(kind)) = (platform, of_disks) else {
            return Ok(());
        };
        if let Err(why) = doctor::disks_possible_on(platform) {
            return Err(format!("--nemesis {kind} is not possible here: {why}"));
        }
        Ok(())
    }

    /// Rejects conflicting or unsupported flags. The error names them and the fix.
    pub fn validate(&self) -> Result<(), String> {
        if self.get(&flags::IMAGE).is_some() && self.target() == Target::Broker {
            let why = "--image needs --target kafka or a target file: the reference broker's image \
                       is built from this repository";
            return Err(why.to_owned());
        }
        self.validate_kubernetes()?;
        self.validate_adapter()?;
        self.validate_target_file()?;
        self.validate_broker_binary()?;
        self.validate_changes()?;
        self.validate_faults()?;
        self.validate_disks(self.platform(), &self.nemesis())?;
        if self.runtime() != RuntimeName::Sim {
            let flags = self.simulation_only();
            if !flags.is_empty() {
                return Err(format!("{flags} needs --runtime sim"));
            }
            let once = match () {
                () if self.faults.is_some() => Some("--schedule, which fixes the faults"),
                () if self.get(&flags::KEEP) => Some("--keep, which leaves a cluster behind"),
                () if self.get(&flags::TUI) => Some("--tui, which shows one run"),
                () => None,
            };
            if let Some(once) = once.filter(|_| self.get(&flags::SEEDS) != 1) {
                return Err(format!("--seeds is for several runs, and excludes {once}"));
            }
        } else if self.get(&flags::TUI) {
            return Err(
                "--tui shows a run in real time, so it does not work with --runtime sim".to_owned(),
            );
        } else if self.get(&flags::WORKLOAD) == Workload::LargeBatch {
            return Err("--runtime sim has no --workload large-batch".to_owned());
        } else if self.durability() == DurabilityName::Replicated
            && self.nemesis().0.contains(&FaultKind::Blackout)
        {
            return Err(
                "--nemesis blackout with --durability replicated is expected to lose data: writes \
                 that were never synced do not survive a power loss on all replicas"
                    .to_owned(),
            );
        }
        if self.has_shared_storage() && self.is_our_broker() {
            let why = "--durability shared is for a broker with an object store, and the reference \
                       broker keeps its records on its disk; use fsync or replicated";
            return Err(why.to_owned());
        }
        self.validate_layout()?;
        self.validate_external()?;
        self.validate_existing_topic()?;
        self.validate_compaction()?;
        self.validate_protocols()?;
        self.validate_clients()?;
        self.validate_programs()?;
        if self
            .get(&flags::DURABILITY)
            .is_some_and(|flag| flag != self.durability())
        {
            return Err(
                "--durability and --broker-config durability contradict each other".to_owned(),
            );
        }
        let factor = self.replication_factor();
        let is_external = self.runtime() == RuntimeName::External;
        if !is_external && i64::from(factor) > i64::from(self.get(&flags::BROKERS)) {
            let brokers = self.get(&flags::BROKERS);
            return Err(format!(
                "--replication-factor {factor} needs at least as many brokers, but there are \
                 {brokers}"
            ));
        }
        let min = self.min_insync_replicas();
        if self
            .get(&flags::MIN_INSYNC_REPLICAS)
            .is_some_and(|flag| flag != min)
        {
            return Err(format!(
                "--min-insync-replicas and --topic-config {MIN_ISR} contradict each other"
            ));
        }
        if min > i32::from(factor) {
            return Err(format!(
                "--min-insync-replicas {min} can never be met with {factor} replicas"
            ));
        }
        Ok(())
    }
}
