//! Ambushes: faults that wait for a moment in a broker, and strike then.
//!
//! A schedule of faults is drawn without looking at the brokers, and rarely hits the few
//! milliseconds in which two things have to go wrong together. An ambush sees what the brokers
//! come to (`broker::moments`) and who leads. Each one is a story that is told in a paper, a KIP or
//! a catalogue of bugs, with what is random in it drawn from the seed; it is played again and again
//! until the main phase is over, with time to recover in between.
//!
//! It does nothing to a broker that the nemesis could not do, so a correct one must bear it.

mod ambusher;
mod joins;
mod restarts;

use tokio::sync::watch;

pub use ambusher::Ambusher;
use harness_cluster::runtime::sim::Ambush;

impl Ambusher {
    /// Plays `ambush` until the main phase is over, or until it is stopped.
    pub async fn run(mut self, ambush: Ambush, mut stopped: watch::Receiver<bool>) {
        tokio::select! {
            biased;
            // An error says that nobody can stop it any more.
            _ = stopped.wait_for(|stop| *stop) => {}
            () = self.play(ambush) => {}
        }
        self.heal();
    }

    async fn play(&mut self, ambush: Ambush) {
        self.pause(1_500, 2_500).await;
        while self.has_time() {
            let Some(scene) = self.scene().await else {
                self.pause(300, 500).await;
                continue;
            };
            self.tell(&format!("{ambush:?}: {scene:?}"));
            match ambush {
                Ambush::Blips => self.blips(&scene).await,
                Ambush::Joiner => self.joiner(&scene).await,
                Ambush::FencedJoiner => self.fenced_joiner(&scene).await,
                Ambush::RebornJoiner => self.reborn_joiner(&scene).await,
                Ambush::LastStanding => self.last_standing(&scene).await,
                Ambush::Commits => self.commits().await,
                Ambush::Torn => self.torn(&scene).await,
                Ambush::Stutter => self.stutter(&scene).await,
            }
            self.heal();
            self.tell("healed");
            self.pause(3_000, 5_000).await;
        }
    }
}

#[cfg(test)]
mod commits_test;
