//! Replicas move and brokers die while a producer on another thread writes without a pause.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};

use broker_base::types::Durability;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};

use super::moves::{TOPIC, move_topic, ongoing, reassign};
use crate::support::client::Client;
use crate::support::nodes::Nodes;
use crate::support::records::{batch, idempotent};
use crate::support::wait::wait_until;

/// Starts, replaces or cancels a move, restarts a broker, or deletes records.
fn disturb(nodes: &mut Nodes, client: &mut Client, rng: &mut ChaCha8Rng, acknowledged: i32) {
    const TARGETS: [&[i32]; 7] = [&[1], &[2], &[3], &[1, 2], &[2, 3], &[3, 1], &[1, 2, 3]];
    let mut below = |limit: usize| rng.next_u32() as usize % limit;
    // Any of these may be refused, or time out.
    let _ = reassign(client, Some(TARGETS[below(TARGETS.len())]));
    match below(6) {
        0 => drop(reassign(client, None)),
        1 => drop(client.delete_records(TOPIC, 0, i64::from(acknowledged / 2))),
        2 => {
            let id = [1, 2, 3][below(3)];
            nodes.kill(id);
            nodes.restart(id);
        }
        3 => wait_until("the move", || ongoing(client).is_empty()),
        _ => {}
    }
}

#[test]
fn a_producer_gets_consecutive_offsets_while_replicas_move_and_brokers_die() {
    for (seed, durability) in [(1, Durability::Fsync), (2, Durability::Replicated)] {
        let mut nodes = Nodes::start_with(3, move |config| config.durability = durability);
        let (mut client, mut writer) = (nodes.client(), nodes.client());
        client.create_topic(TOPIC, 1, 2);
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let (next, is_over) = (
            Arc::new(AtomicI32::new(0)),
            Arc::new(AtomicBool::new(false)),
        );
        let (written, stops) = (Arc::clone(&next), Arc::clone(&is_over));
        let load = std::thread::spawn(move || {
            while !stops.load(Ordering::Relaxed) {
                let sequence = written.load(Ordering::Relaxed);
                let records = idempotent(&batch(&[sequence.to_string()]), sequence);
                assert_eq!(writer.produce(TOPIC, 0, -1, records), i64::from(sequence));
                written.store(sequence + 1, Ordering::Relaxed);
            }
        });
        for _ in 0..25 {
            let before = next.load(Ordering::Relaxed);
            disturb(&mut nodes, &mut client, &mut rng, before);
            wait_until("a write", || {
                next.load(Ordering::Relaxed) > before || load.is_finished()
            });
        }
        is_over.store(true, Ordering::Relaxed);
        load.join().expect("no offset is skipped or given twice");
        move_topic(&mut client, TOPIC, &[1, 2, 3]);
        let end = i64::from(next.load(Ordering::Relaxed));
        let expected = Vec::from_iter((end / 2..end).map(|at| (at, at.to_string())));
        for id in [2, 3, 1] {
            move_topic(&mut client, TOPIC, &[id]);
            wait_until("every record", || {
                client.read_from(TOPIC, 0, end / 2) == expected
            });
        }
        nodes.stop();
    }
}
