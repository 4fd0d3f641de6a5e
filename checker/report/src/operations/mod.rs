//! All individual operations, for the page's script to zoom into and search.
//!
//! Operations are split into chunks in invocation order. If not all chunks fit into the page, it
//! embeds as many as fit, by priority: the operations that violations name, the chunks around
//! those, and then chunks at the start of faults alternating with evenly spread ones. All chunks
//! are then written to [`FILE`], which the user can open in the page.

mod chunk;

use std::io::{self, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use checker_base::parallel;
use checker_base::text::count;
use checker_history::{History, OpId};
use rustc_hash::FxHashSet;
use serde_json::json;

use crate::facts::Facts;
use crate::witness;
use chunk::Chunk;

/// The file with all operations, written if the page omits some.
pub const FILE: &str = "operations.bin";

/// The maximum operations and messages per chunk, so that it decompresses between two frames.
const CHUNK: (usize, usize) = (4_096, 65_536);

/// All operations, and which of them the page embeds.
pub struct Operations {
    /// The whole history, followed by a copy of the operations that violations name.
    chunks: Vec<Chunk>,
    /// How many of the chunks are the whole history.
    whole: usize,
    /// Whether the page embeds each chunk.
    held: Vec<bool>,
    /// Indexes of the operations that violations name, sorted.
    named: Vec<i64>,
    /// Chunks by priority, possibly with repeats.
    wanted: Vec<usize>,
    /// The header of [`FILE`], by which the page rejects another run's file.
    mark: String,
}

impl Operations {
    /// Compresses all operations. None is embedded yet.
    pub fn pack(facts: &Facts<'_>) -> Operations {
        let history = facts.history;
        let mut order: Vec<OpId> = history.iter().map(|(id, _)| id).collect();
        order.sort_by_key(|id| history.op(*id).invoked.time);
        let named = facts.verdict.map(witness::violating).unwrap_or_default();
        let is_named = |id: &OpId| named.binary_search(&history.op(*id).index).is_ok();
        let stories = facts.verdict.iter().flat_map(|verdict| &verdict.stories);
        let in_stories: FxHashSet<i64> = stories
            .flat_map(|story| &story.evidence)
            .filter_map(|one| one.op)
            .collect();
        let again = order
            .iter()
            .filter(|id| is_named(id) || in_stories.contains(&history.op(**id).index));
        let again: Vec<OpId> = again.copied().collect();
        let mut parts = cut(history, &order);
        let whole = parts.len();
        parts.extend(cut(history, &again));
        let clients = chunk::client_names(history);
        let share = parts.len().div_ceil(parallel::cores()).max(1);
        let packed = parallel::each(parts.chunks(share).collect(), |parts: &[&[OpId]]| {
            let packed = parts
                .iter()
                .map(|ops| Chunk::of(history, &clients, ops, facts.end));
            packed.collect::<Vec<_>>()
        });
        let chunks: Vec<Chunk> = packed.into_iter().flatten().collect();

        let at = |ns: i64| {
            let begun = |ops: &&[OpId]| history.op(ops[0]).invoked.time <= ns;
            parts[..whole].partition_point(begun).checked_sub(1)
        };
        let around = (0..whole).filter(|chunk| parts[*chunk].iter().any(is_named));
        let faults = facts
            .faults
            .iter()
            .filter_map(|fault| at(fault.effective?.time));
        let mut faults = spread(faults.collect());
        let mut wanted: Vec<usize> = spread((whole..parts.len()).collect()).collect();
        wanted.extend(spread(around.collect()));
        for chunk in spread((0..whole).collect()) {
            wanted.extend(faults.next().into_iter().chain([chunk]));
        }
        let mut sum = flate2::Crc::new();
        chunks[..whole]
            .iter()
            .for_each(|chunk| sum.update(&chunk.bytes));
        Operations {
            held: vec![false; chunks.len()],
            mark: format!("operations 1 {:08x}\n", sum.sum()),
            chunks,
            whole,
            named,
            wanted,
        }
    }

    /// Embeds as many chunks as fit into `room` bytes.
    pub fn hold(&mut self, mut room: usize) {
        let size = |chunk: &Chunk| chunk.bytes.len().div_ceil(3) * 4;
        if self.chunks[..self.whole].iter().map(size).sum::<usize>() <= room {
            return self.held[..self.whole].fill(true);
        }
        for &chunk in &self.wanted {
            if let (false, Some(left)) = (
                self.held[chunk],
                room.checked_sub(size(&self.chunks[chunk])),
            ) {
                (self.held[chunk], room) = (true, left);
            }
        }
    }

    /// Whether the page omits some operations.
    pub(crate) fn is_thinned(&self) -> bool {
        self.held[..self.whole].contains(&false)
    }

    /// Describes which operations the page embeds.
    pub fn sentence(&self) -> String {
        let sums = |chunks: std::ops::Range<usize>| {
            let ops = |chunk: usize| self.chunks[chunk].ops as u64;
            let held = chunks.clone().filter(|chunk| self.held[*chunk]);
            (count(held.map(ops).sum()), count(chunks.map(ops).sum()))
        };
        let (held, all) = sums(0..self.whole);
        if !self.is_thinned() {
            return format!("This page contains all {all} operations with their messages.");
        }
        let named = match sums(self.whole..self.chunks.len()) {
            _ if self.whole == self.chunks.len() => String::new(),
            (held, all) if held == all => format!(", and all {all} that are part of violations"),
            (held, all) => format!(", and {held} of the {all} that are part of violations"),
        };
        format!(
            "To limit its size, this page contains {held} of {all} operations (first those around \
             violations, then around faults, then evenly over the run){named}. The rest are in \
             {FILE} beside it. The verdict, the charts and all figures cover every operation."
        )
    }

    /// The script's input. It has only numbers and Base64, so it is safe to embed.
    pub fn to_json(&self) -> String {
        let listed = self.chunks.iter().zip(&self.held).map(|(chunk, held)| {
            let mut entry = json!(chunk);
            entry["length"] = json!(chunk.bytes.len());
            entry["held"] = json!(held.then(|| STANDARD.encode(&chunk.bytes)));
            entry
        });
        let mut chunks: Vec<_> = listed.collect();
        let extra = chunks.split_off(self.whole);
        json!({"mark": self.mark, "named": self.named, "chunks": chunks, "extra": extra})
            .to_string()
    }

    /// Writes [`FILE`].
    pub fn write(&self, mut out: impl Write) -> io::Result<()> {
        out.write_all(self.mark.as_bytes())?;
        let mut chunks = self.chunks[..self.whole].iter();
        chunks.try_for_each(|chunk| out.write_all(&chunk.bytes))
    }
}

fn cut<'a>(history: &History, ops: &'a [OpId]) -> Vec<&'a [OpId]> {
    let mut size = (0, 0);
    let is_last = |id: &OpId| {
        let runs = history.runs(history.op(*id)).iter();
        size.0 += 1;
        size.1 += runs.map(|run| history.records(run).len()).sum::<usize>();
        let full = size.0 >= CHUNK.0 || size.1 >= CHUNK.1;
        if full {
            size = (0, 0);
        }
        full
    };
    ops.split_inclusive(is_last).collect()
}

/// Reorders the items so that every prefix is spread evenly over the whole.
fn spread(items: Vec<usize>) -> impl Iterator<Item = usize> {
    let mut placed: Vec<(usize, usize)> = items.into_iter().enumerate().collect();
    placed.sort_by_key(|(place, _)| place.reverse_bits());
    placed.into_iter().map(|(_, item)| item)
}
