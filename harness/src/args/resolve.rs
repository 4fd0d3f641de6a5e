//! Resolves the flags into the [`Config`] of a run. Nothing below the command line sees a flag.

use harness_run::{ClientConfig, Config};
use harness_workload::workloads::{CHANGE_TOPICS, SLOW_CONSUMERS};

use super::{ClientArgs, RunArgs, flags};

impl ClientArgs {
    pub(crate) fn resolve(&self) -> ClientConfig {
        let mut clients = ClientConfig::default();
        clients.access = self.access.clone();
        clients.secure = self.secure;
        clients.prefix.clone_from(&self.prefix);
        clients
    }
}

impl RunArgs {
    #[must_use]
    pub fn resolve(&self, seed: u64) -> Config {
        let mut config = Config::default();
        config.seed = seed;
        config.nemesis = self.nemesis().to_string();
        config.clients = self.clients.resolve();
        config.clients.options = self.sim.manners();
        config.chains = super::chains_of(self, seed);
        config.ambush = self.sim.ambush;
        if self.runtime() == super::RuntimeName::Sim {
            config.simulation = self.sim.flags().trim().to_owned();
        }
        config.fail_fast = self.fail_fast;
        config.keep = self.keep;
        config.out.clone_from(&self.out);
        let explicit = [
            ("brokers", self.is_given("brokers")),
            ("partitions", self.partitions.is_some()),
            ("replication-factor", self.replication_factor.is_some()),
            ("min-insync-replicas", self.min_insync_replicas.is_some()),
        ];
        let explicit = explicit.into_iter().filter(|(_, is_set)| *is_set);
        config.explicit = explicit.map(|(name, _)| name.to_owned()).collect();

        let cluster = &mut config.cluster;
        cluster.runtime = self.runtime();
        cluster.brokers = self.brokers;
        cluster.target = self.target.target;
        cluster.target_file = self.target_path();
        cluster.image.clone_from(&self.target.image);
        cluster.broker_binary.clone_from(&self.broker_binary);
        cluster.broker_config.clone_from(&self.target.broker_config);
        cluster.durability = self.durability();
        cluster.seeded_bug = self.seeded_bug;
        cluster.odd = self.odd().to_vec();
        cluster.bootstrap.clone_from(&self.bootstrap);
        cluster.driver.clone_from(&self.driver);
        cluster.compose.clone_from(&self.compose);
        cluster.driver_faults.clone_from(&self.driven);

        let topic = &mut config.topic;
        topic.partitions = self.partitions();
        topic.replication_factor = self.replication_factor();
        topic.min_insync_replicas = self.min_insync_replicas();
        topic.settings.clone_from(&self.topic_config);

        let spec = &mut config.workload;
        spec.workload = self.workload;
        spec.messages = self.messages();
        spec.batch = self.batch;
        spec.time = self.time;
        spec.rate = self.rate();
        spec.size = self.size.clone();
        spec.hot = self.hot;
        spec.acks = self.acks;
        spec.idempotence = self.idempotence();
        spec.transactions = self.transactions;
        spec.producers = self.producers;
        spec.trickles = self.trickles;
        spec.zombies = self.sim.zombies;
        spec.consumers = self.consumers;
        spec.members = self.members();
        spec.sub_via = self.sub_via;
        spec.repeat = self.repeat;
        spec.delivery_timeout = self.delivery_timeout;
        spec.recovery_limit = self.recovery_limit;
        spec.flags = flags::values(&self.given);
        // These two are also released fields, which a caller may have set.
        spec.flags.set(&CHANGE_TOPICS, self.change_topics.into());
        spec.flags.set(&SLOW_CONSUMERS, self.slow_consumers);
        self.resolve_compaction(&mut config);
        self.resolve_programs(&mut config);
        self.leave_to_existing_topic(&mut config);
        config
    }
}
