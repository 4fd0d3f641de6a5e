//! The simulated tests cannot flake as long as their seed decides everything.

use broker_runtime::clock::unix_millis;

use crate::platform::new_uuid;
use crate::support::nodes::Nodes;
use crate::support::records::{batch, numbered};
use crate::support::wait::wait_until;

/// Returns the time and the next random number after a failover. Each message draws its latency,
/// so one message more or less changes that number.
fn state_after_a_failover() -> (i64, uuid::Uuid) {
    let mut nodes = Nodes::start(3);
    nodes.client().create_topic("t", 1, 3);
    let mut client = nodes.client();
    let leader = client.leader("t", 0).expect("a leader");
    nodes.kill(leader);
    client.produce("t", 0, -1, batch(&numbered("a", 3)));
    nodes.restart(leader);
    wait_until("a full ISR", || client.isr("t", 0) == [1, 2, 3]);
    (unix_millis(), new_uuid())
}

#[test]
fn a_failover_repeats_itself_exactly() {
    assert_eq!(state_after_a_failover(), state_after_a_failover());
}
