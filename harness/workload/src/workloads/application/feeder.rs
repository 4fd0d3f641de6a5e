//! Feeds the application's input topic.
//!
//! The input has ordinary sends, polls and final reads, so the checker knows which inputs the
//! brokers kept. Observations say what each input must cause.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use checker_history::application::{AMOUNTS, NOT_DUE};
use harness_base::history::{Kind, Recorder};
use harness_base::threads::lock;
use serde_json::json;
use tokio::time::Instant;

use super::codec::Codec;
use super::progress::Progress;
use crate::clients::Outgoing;
use crate::traffic::{Clients, producers};
use crate::workloads::application_file::inputs::{Inputs, NewInput};
use crate::workloads::application_file::rendering::Expected;

/// Small batches give the application work in progress whenever a fault strikes.
const BATCHES_PER_SECOND: u32 = 20;
/// A backlog only makes the run longer. So the input slows to a trickle when the application is
/// this far behind, and pauses while the application works that off.
const BACKLOG_SECONDS: usize = 2;
/// A trickle has one batch in this time.
const TRICKLE_PERIOD: Duration = Duration::from_secs(1);
const BACKOFF: Duration = Duration::from_millis(250);

/// It blocks its thread.
pub(super) struct Feeder {
    pub clients: Clients,
    pub inputs: Arc<Inputs>,
    pub encoder: Option<Codec>,
    pub rate: u32,
    pub progress: Arc<Mutex<Progress>>,
}

impl Feeder {
    /// Sends inputs until the clients are stopped, or a template or the encoder fails.
    pub async fn feed(mut self) -> Result<(), String> {
        let clients = self.clients.clone();
        let rate = self.rate as usize;
        let period = Duration::from_secs(1) / self.rate.clamp(1, BATCHES_PER_SECOND);
        let mut process = clients.new_process();
        let mut producer = None;
        let mut last_batch = Instant::now();
        let mut last_turn = Instant::now();
        let mut owed = 0.0;
        loop {
            let is_behind = lock(&self.progress).backlog() > rate * BACKLOG_SECONDS;
            let is_working = lock(&self.progress).is_working();
            // A batch that took long is made up for, so that a slow cluster gets the same input.
            owed += last_turn.elapsed().as_secs_f64() * f64::from(self.rate);
            last_turn = Instant::now();
            if is_behind {
                owed = period.as_secs_f64() * f64::from(self.rate);
            }
            let mut next_turn = last_turn + period;
            if !is_behind || !is_working && last_batch.elapsed() >= TRICKLE_PERIOD {
                last_batch = last_turn;
                let batch = self.next_batch((owed as usize).clamp(1, rate))?;
                owed -= batch.len() as f64;
                let messages = Vec::from_iter(batch.iter().map(|input| Outgoing {
                    partition: input.partition,
                    value: input.number,
                    bytes: 0,
                }));
                let outcome = producers::send(&clients, process, &mut producer, &messages).await;
                lock(&self.progress).sent(&batch, outcome);
                if outcome != Kind::Ok {
                    process = clients.new_process();
                    producer = None;
                    next_turn = Instant::now() + BACKOFF;
                }
            }
            if clients
                .wait(next_turn.saturating_duration_since(Instant::now()))
                .await
            {
                return Ok(());
            }
        }
    }

    fn next_batch(&mut self, size: usize) -> Result<Vec<NewInput>, String> {
        let batch = self
            .inputs
            .next_batch(size, |records| match &mut self.encoder {
                Some(encoder) => encoder.convert(&self.clients.topic, records),
                None => Ok(()),
            })?;
        lock(&self.progress).sending(&batch);
        record_expectations(&self.clients.recorder, &batch);
        Ok(batch)
    }
}

fn record_expectations(recorder: &Recorder, batch: &[NewInput]) {
    let filtered = batch.iter().filter(|input| input.is_filtered);
    let filtered = Vec::from_iter(filtered.map(|input| input.number));
    if !filtered.is_empty() {
        let what = "the application is to filter these inputs out";
        recorder.observe_with(NOT_DUE, what, json!({"filtered": filtered}));
    }
    for output in 0..batch.first().map_or(0, |input| input.expected.len()) {
        let mut left_out = Vec::new();
        let mut amounts = Vec::new();
        for input in batch.iter().filter(|input| !input.is_filtered) {
            if let Some((key, amount)) = input.amount_in(output) {
                amounts.push(json!([input.number, key, amount]));
            } else if let Some((key, value)) = input.update_in(output) {
                amounts.push(json!([input.number, key, value]));
            } else if input.expected[output] == Expected::Nothing {
                left_out.push(input.number);
            }
        }
        if !left_out.is_empty() {
            let what = "these inputs do not meet the condition of this output";
            let fields = json!({"output": output, "filtered": left_out});
            recorder.observe_with(NOT_DUE, what, fields);
        }
        if !amounts.is_empty() {
            let what = "these inputs are to change the values of their keys";
            recorder.observe_with(AMOUNTS, what, json!({"output": output, "inputs": amounts}));
        }
    }
}
