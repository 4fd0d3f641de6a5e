//! Ambushes: faults that are triggered when a broker reaches a specific point in its code.
//!
//! A chain of faults sees only what a client can see, so it rarely hits the few milliseconds
//! between two steps of a broker. An ambush observes `broker_runtime::moments` and partition
//! leaders. Each is a scenario from a paper, a KIP or a bug catalogue, randomised by the seed. It
//! repeats until the main phase ends, with time to recover in between.
//!
//! An ambush injects only faults that the nemesis could, so a correct broker must tolerate it.

mod ambusher;
mod commits;
mod joins;

use tokio::sync::watch;

pub use ambusher::{Ambusher, record};
use harness_base::note::{self, Note};
use harness_cluster::runtime::sim::Ambush;

/// The note for an ambush that never began.
pub fn left_out() -> Note {
    let text =
        "The ambush never began. It needs three replicas in sync, and a --time of 12s or more.";
    Note::new(note::Kind::WorkloadLeftOut, text).of_flag_named("ambush")
}

impl Ambusher {
    /// Repeats `ambush` until the main phase ends or it is stopped.
    pub async fn run(mut self, ambush: Ambush, mut stopped: watch::Receiver<bool>) {
        let mut has_begun = false;
        tokio::select! {
            biased;
            // An error means that the sender was dropped.
            _ = stopped.wait_for(|stop| *stop) => {}
            () = self.play(ambush, &mut has_begun) => {}
        }
        if !has_begun {
            self.recorder.note(left_out());
        }
        self.heal();
    }

    async fn play(&mut self, ambush: Ambush, has_begun: &mut bool) {
        self.pause(1_500, 2_500).await;
        while self.has_time() {
            let Some(scene) = self.scene().await else {
                self.pause(300, 500).await;
                continue;
            };
            self.record(&format!("{ambush:?}: {scene:?}"));
            *has_begun = true;
            match ambush {
                Ambush::Joiner => self.joiner(&scene).await,
                Ambush::FencedJoiner => self.fenced_joiner(&scene).await,
                Ambush::RebornJoiner => self.reborn_joiner(&scene).await,
                Ambush::Commits => self.commits().await,
                // These are chains in the schedule.
                Ambush::Blips | Ambush::LastStanding | Ambush::Torn | Ambush::Stutter => return,
                // It runs beside the schedule, whose faults it must not heal.
                Ambush::FullDisk => return,
            }
            self.heal();
            self.record("healed");
            self.pause(3_000, 5_000).await;
        }
    }
}

#[cfg(test)]
mod commits_test;
