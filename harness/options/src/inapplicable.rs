//! Flags that have no effect on a given run. On the command line they are an error. Files and
//! environment variables serve many kinds of runs, so there they are ignored with a warning.

use harness_base::flag::{AnyFlag, Scope};
use harness_workload::workloads::GUARANTEE;
use nemesis_core::FaultKind;

use super::RunOptions;
use super::RuntimeName;
use super::Workload;
use super::flags::{self, SettingKind};
use super::settings::Origin;

const OF_MAIN_PHASE: [&str; 7] = [
    "random-reads",
    "random-arguments",
    "idle-clients",
    "administer",
    "change-settings",
    "group-churn",
    "static-members",
];

impl RunOptions {
    pub fn why_inapplicable(&self, flag: &str) -> Option<&'static str> {
        let external = self.runtime() == RuntimeName::External;
        let large_batch = self.get(&flags::WORKLOAD) == Workload::LargeBatch;
        let chosen =
            ![RuntimeName::Auto, RuntimeName::External].contains(&self.get(&flags::RUNTIME));
        let comparison = self.text(&harness_run::COMPARE_REPLICAS);
        let has_command = self.protocols().command().is_some();
        let has_pipeline = has_command && self.text(&GUARANTEE).is_some();
        let changes_minimum = (self.protocols()).changes_settings(SettingKind::MinInsyncReplicas);
        let needs_own_records = OF_MAIN_PHASE.contains(&flag) || flag == "random-records";
        Some(match flag {
            "max-versions" if self.runtime() == RuntimeName::Sim => {
                "it needs a real cluster, not --runtime sim"
            }
            "conform" if self.has_existing_topic() => {
                "its cases create topics, which --topic rules out"
            }
            "conform" if !self.nemesis().0.is_empty() => "its cases run without faults",
            "broker-config-file" if external || self.is_our_broker() => {
                "it needs --target kafka or --target FILE"
            }
            "runtime" if external && chosen => {
                "--bootstrap, --driver, --compose and --selector name an external cluster"
            }
            "cut-clients" if self.get(&flags::BOOTSTRAP).is_some() => {
                "with --bootstrap no link can be cut"
            }
            "durable-services" if !self.discovers_services() => "it needs --compose or --selector",
            "harness-image" if self.get(&flags::KUBERNETES).is_none() => "it needs --kubernetes",
            "compose-project" if self.get(&flags::COMPOSE).is_none() => "it needs --compose",
            "prefix" if !external => "it names topics on an external cluster only",
            "topic" if !external => "a cluster that the harness starts has no topic yet",
            _ if self.is_decided_by_topic(flag) => "--topic uses an existing topic as it is",
            "keep" if self.runtime() == RuntimeName::Sim => "a simulated cluster ends with its run",
            "repeat" if !large_batch && self.get(&flags::REPEAT) != 1 => {
                "it needs --workload large-batch; --seeds repeats other runs"
            }
            "batch" | "producers" | "trickles" | "rate" | "slow-consumers" if large_batch => {
                "--workload large-batch sends one batch of --messages, and reads it at once"
            }
            "fast-aging" if external => "only a cluster that the harness starts can be aged",
            "fast-aging" if self.read_target().is_ok() && self.aging_settings().is_empty() => {
                "its settings are not known for this broker ([aging] in a target file)"
            }
            "group-churn" if !self.has_group() => {
                "it needs a consumer group (--members or --sub-via subscribe)"
            }
            _ if OF_MAIN_PHASE.contains(&flag) && large_batch => {
                "--workload large-batch only sends one batch, and reads it"
            }
            _ if needs_own_records && self.has_existing_topic() => {
                "it needs a topic that the run creates, not --topic"
            }
            _ if needs_own_records && self.protocols().has_verifiable_clients() => {
                "verifiable clients have their own records and offsets"
            }
            "random-records" if has_pipeline => "the inputs of a pipeline are plain text",
            "delete-records" if large_batch => "--workload large-batch reads every record back",
            "delete-records" if self.has_existing_topic() => {
                "the records of an existing topic (--topic) are left alone"
            }
            "compare-replicas" if self.has_existing_topic() && comparison != Some("off") => {
                "the leaders of an existing topic (--topic) are left alone"
            }
            "compare-replicas"
                if external && !self.is_driven() && comparison == Some("restart") =>
            {
                "`restart` needs control of the brokers (--driver FILE, --compose FILE)"
            }
            "new-producer-every" if large_batch => {
                "--workload large-batch starts a new producer for each batch anyway"
            }
            "transaction-version" | "transaction-kinds" | "transaction-timeout" | "processors"
                if !self.get(&flags::TRANSACTIONS) =>
            {
                "it needs --transactions"
            }
            "group-protocol" | "static-members"
                if !self.has_group() && self.protocols().processors() == 0 =>
            {
                "it needs a consumer group (--members, --sub-via subscribe or --processors)"
            }
            "failover-limit" if changes_minimum && !self.get(&flags::FAILOVER_LIMIT).is_zero() => {
                "--change-settings may raise min.insync.replicas, so that no broker can be spared"
            }
            // The mistake may be in its [container], and has its own error.
            "application" if self.read_application().is_err() => return None,
            "proxy" if self.runtime() == RuntimeName::Sim && !has_command => {
                "a simulation has only the harness's own client, whose requests are all recorded"
            }
            "application" if !has_command && !self.protocols().stays_up() => {
                "it needs an application: harness exec ... -- COMMAND"
            }
            "guarantee" | "exit-within" if !has_command => {
                "it needs an application: harness exec ... -- COMMAND"
            }
            "exit-within" if has_pipeline => {
                "the application of a pipeline runs until it is stopped"
            }
            // A file that cannot be read has its own error.
            "in-order" | "input-rate" if !has_pipeline && self.read_application().is_ok() => {
                "it needs --guarantee, or an application file with [input] or [output]"
            }
            "pod-patch" | "scheduling-timeout" if !self.is_given(&flags::KUBERNETES) => {
                "it needs --kubernetes"
            }
            "client-features" if self.text(&flags::CLIENT_COMMAND).is_none() => {
                "it needs --client-command"
            }
            "size" if self.protocols().has_verifiable_clients() => {
                "verifiable clients have payloads of a few bytes"
            }
            _ => return self.why_no_upgrade(flag),
        })
    }

    /// Why a flag has nothing to act on in this run.
    fn why_without_effect(&self, flag: &dyn AnyFlag) -> Option<&'static str> {
        let has_own_faults = self.is_given(&flags::SCHEDULE) || self.faults.is_some();
        let kinds = self.nemesis().0;
        let lacks =
            |wanted: fn(FaultKind) -> bool| has_own_faults || !kinds.iter().copied().any(wanted);
        if flag.name == flags::KEEP_GOING.name && self.get(&flags::SEEDS) == 1 {
            return Some("it needs --seeds");
        }
        if flag.name == flags::CUT_CLIENTS.name && lacks(FaultKind::is_of_links) {
            return Some("it needs a --nemesis that cuts links, such as partition");
        }
        None
    }

    /// Refuses a typed flag that asks for a test which cannot happen, and warns of the other flags
    /// that have nothing to act on.
    pub fn check_flags_without_effect(
        &mut self,
        origin: impl Fn(&str) -> Option<Origin>,
    ) -> Result<(), String> {
        // A schedule file repeats the flags from which its faults were drawn.
        let has_schedule = self.is_given(&flags::SCHEDULE);
        let is_of_user =
            |origin: &Origin| *origin == Origin::Flag || origin.is_stored() && !has_schedule;
        for flag in flags::ALL {
            let origin =
                origin(flag.name).filter(|origin| self.is_given(flag) && is_of_user(origin));
            let (Some(why), Some(origin)) = (self.why_without_effect(*flag), origin) else {
                continue;
            };
            let name = flag.name;
            if origin == Origin::Flag && flag.scope != Scope::Invocation {
                return Err(refusal!(
                    FlagWithoutEffect,
                    "--{name} cannot be applied: {why}; leave it out"
                ));
            }
            origin.warn(name, why);
            // Otherwise the command that repeats the run would have it, and be refused.
            self.keep_as_derived(flag);
        }
        Ok(())
    }

    /// Takes inapplicable flags out of the given ones, and fails if one came from the command line.
    /// The flags of a stored run or a plan have no `origin`.
    pub fn drop_inapplicable(
        &mut self,
        origin: impl Fn(&str) -> Option<Origin>,
    ) -> Result<(), String> {
        let all = self.clone();
        for flag in flags::ALL.iter().filter(|flag| all.is_given(flag)) {
            let name = flag.name;
            match (all.why_inapplicable(name), origin(name)) {
                (Some(why), Some(Origin::Flag)) => {
                    return Err(refusal!(
                        FlagWithoutEffect,
                        "--{name} cannot be applied: {why}; leave it out"
                    ));
                }
                (Some(why), Some(origin)) if origin.is_stored() => origin.warn(name, why),
                (Some(_), _) => {}
                // An external cluster has its own broker count; only a flag is checked against it.
                (None, origin)
                    if name == flags::BROKERS.name
                        && self.runtime() == RuntimeName::External
                        && origin != Some(Origin::Flag) =>
                {
                    if let Some(origin) = origin.filter(Origin::is_stored) {
                        origin.warn(name, "an external cluster has its own number of brokers");
                    }
                }
                // A file's value is meant for the brokers that the harness starts. As a promise of
                // an external cluster, it would allow faults that this cluster need not survive.
                (None, Some(origin))
                    if name == flags::DURABILITY.name
                        && self.runtime() == RuntimeName::External
                        && origin.is_stored()
                        && !all.has_shared_storage() =>
                {
                    origin.warn(name, "only the flag declares it for an external cluster");
                    self.retain(|setting| !setting.is(flag));
                    continue;
                }
                (None, _) => continue,
            }
            if flag.is_recorded_by_name() {
                self.retain(|it| !it.is(flag));
            } else {
                // The schedule may still depend on it.
                self.keep_as_derived(flag);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{Origin, RunOptions};

    #[test]
    fn only_the_command_line_declares_that_an_external_cluster_syncs() {
        let is_declared = |origin: Origin| {
            let words = ["--bootstrap=127.0.0.1:1", "--durability=fsync"];
            let mut options = RunOptions::parsed(words.map(str::to_owned)).expect("flags");
            let origin_of = |flag: &str| (flag == "durability").then(|| origin.clone());
            options.drop_inapplicable(origin_of).expect("applicable");
            options.declared_durability().is_some()
        };
        assert!(is_declared(Origin::Flag));
        let variable = Origin::Environment("HARNESS_DURABILITY".to_owned());
        assert!(!is_declared(variable));
    }
}
