//! Gives the conformance suite a test bed, and keeps track of what it creates there.

use std::cell::RefCell;
use std::rc::Rc;

use harness_conform::{Cluster, Listener};
use harness_kafka::secure::claim::{Claim, Names};

use crate::config::Config;
use crate::flags;
use crate::flags::{SEARCH_TOLERANCE, VISIBILITY_DELAY};
use crate::testbed::Testbed;

impl Testbed {
    /// Runs the cases that match any of the patterns. Their topics are added to `topics`.
    pub(crate) async fn conform(
        &self,
        config: &Config,
        (patterns, topics): (&[&str], Rc<RefCell<Vec<String>>>),
        listener: &mut dyn Listener,
    ) -> anyhow::Result<()> {
        let claim = self.claim.as_ref().map(Claim::try_clone).transpose()?;
        // A name decides which broker coordinates a group, so a simulation must repeat it.
        let random = || match config.is_simulated() {
            true => format!("{}-", config.seed),
            false => format!("{}-", &harness_base::secrets::random()[..6]),
        };
        let stem = format!(
            "{}conform-",
            claim
                .as_ref()
                .map_or_else(random, |it| it.stem().to_owned())
        );
        let add = move |names: &Names| {
            topics.borrow_mut().extend(names.topics.iter().cloned());
            claim.iter().try_for_each(|it| it.add(names))
        };
        let replicas = match config.explicit.contains("replication-factor") {
            true => config.resolved(&flags::REPLICATION_FACTOR),
            false => self.active_brokers().min(3) as i16,
        };
        let cluster = Cluster::new(
            (self.brokers.clone(), self.any_address().await),
            replicas,
            stem,
            Box::new(add),
        );
        let flags = &config.workload.flags;
        let cluster = cluster
            .keeping_topics(config.get(&flags::KEEP))
            .with_topic_settings(config.get(&flags::TOPIC_CONFIG))
            .with_visibility_delay(flags.get(&VISIBILITY_DELAY))
            .with_search_tolerance(flags.get(&SEARCH_TOLERANCE));
        harness_conform::run(cluster, patterns, listener).await
    }
}
