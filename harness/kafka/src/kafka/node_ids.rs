//! Translates the ids of brokers that choose their own into the numbers of the harness's nodes.

use std::collections::BTreeMap;
use std::sync::Mutex;

use harness_base::threads::lock;

use super::admin::ClusterView;

/// By default it translates nothing.
#[derive(Default)]
pub(super) struct NodeIds {
    /// The node behind each address that a broker may advertise.
    pub addresses: BTreeMap<String, i32>,
    /// The only node, which is then behind any address.
    pub only: Option<i32>,
    /// By Kafka id. A broker may take a new one at each start.
    pub learnt: Mutex<BTreeMap<i32, i32>>,
}

impl NodeIds {
    pub fn node_of(&self, id: i32) -> i32 {
        self.learnt_node(id).unwrap_or(id)
    }

    pub fn learnt_node(&self, id: i32) -> Option<i32> {
        lock(&self.learnt).get(&id).copied()
    }

    pub fn id_of(&self, node: i32) -> i32 {
        lock(&self.learnt)
            .iter()
            .find(|it| *it.1 == node)
            .map_or(node, |it| *it.0)
    }

    pub fn translate(&self, mut view: ClusterView) -> ClusterView {
        if self.addresses.is_empty() {
            return view;
        }
        let node = |address| self.addresses.get(address).copied().or(self.only);
        let listed = BTreeMap::from_iter(
            view.brokers
                .iter()
                .filter_map(|it| Some((it.id, node(&it.address)?))),
        );
        let mut learnt = lock(&self.learnt);
        learnt.retain(|_, node| listed.values().all(|it| it != node));
        learnt.extend(listed);
        let partitions = view.partitions.values_mut().flat_map(|it| {
            it.leader
                .iter_mut()
                .chain(&mut it.replicas)
                .chain(&mut it.isr)
        });
        for id in view
            .brokers
            .iter_mut()
            .map(|it| &mut it.id)
            .chain(&mut view.controller)
            .chain(partitions)
        {
            *id = learnt.get(id).copied().unwrap_or(*id);
        }
        view
    }
}
