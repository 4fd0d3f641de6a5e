//! Makes the records of the application's input topic, and recognises them and their ids again.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::ops::Range;
use std::sync::{Arc, Mutex};

use harness_base::record::{Described, Record};
use harness_base::source::SourceError;
use harness_base::table::Parsed;
use harness_base::threads::lock;

use super::ApplicationFile;
use super::{ids, rendering};

/// Checks that the file gives inputs that can be told apart. `at` is its table `[input]`.
pub(in crate::workloads) fn try_out(file: &ApplicationFile, at: Range<usize>) -> Parsed<()> {
    let again = 1 + file.input.samples.len().max(1) as i64;
    let first = rendering::one(file, 1, 0)?.record;
    let other = rendering::one(file, again, 0)?.record;
    rendering::try_later_inputs(file)?;
    let id_of = |record: &Record| file.input.id.as_ref().map(|it| it.find(&record.borrowed()));
    let shown = ids::quote(&first.borrowed());
    let why = match id_of(&first) {
        _ if file.input.list.is_some() => return Ok(()),
        Some(ids) if ids.len() != 1 => {
            let found = ids.len();
            format!("`id` finds {found} ids in the input {shown}, and must find one")
        }
        Some(ids) if Some(&ids) == id_of(&other).as_ref() => {
            format!("`id` finds the same in each input, as in {shown}; put `{{{{ id }}}}` there")
        }
        _ if first != other => return Ok(()),
        _ if file.input.samples.is_empty() => {
            "all inputs are the same; put `{{ id }}` or `{{ uuid }}` in them".to_owned()
        }
        _ => "the samples are sent many times, each time with a new id; say where it is, as in \
              `id = { json = \"/id\" }`"
            .to_owned(),
    };
    Err(file.source().error_at(at, why))
}

/// The maps have hashes as their keys, because a template may give large texts.
#[derive(Debug, Default)]
struct Made {
    /// The partition of each input, from the first on.
    partitions: Vec<i32>,
    by_record: HashMap<u64, i64>,
    /// Empty unless the file says where an input has its id.
    by_id: HashMap<u64, i64>,
    /// Keys get the partitions in turn, and keep them.
    by_key: HashMap<u64, i32>,
    /// The batch that is being sent.
    batch: HashMap<i64, Record>,
}

/// The inputs of one run, numbered from `first`.
#[derive(Debug)]
pub(in crate::workloads) struct Inputs {
    file: Arc<ApplicationFile>,
    first: i64,
    partitions: i32,
    made: Mutex<Made>,
}

fn hash(record: &Record<&[u8]>) -> u64 {
    hash_of((record.key, record.value, &record.headers))
}

fn hash_of(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}

impl Inputs {
    pub fn new(file: Arc<ApplicationFile>, first: i64, partitions: i32) -> Self {
        Self {
            file,
            first,
            partitions,
            made: Mutex::default(),
        }
    }

    /// Makes the next batch: each input's number and partition, and whether it is filtered.
    /// It has fewer than `size` inputs if they are large.
    pub fn next_batch(&self, size: usize) -> Result<Vec<(i64, i32, bool)>, SourceError> {
        let next = self.first + lock(&self.made).partitions.len() as i64;
        let now = broker::clock::unix_millis();
        let rendered = rendering::batch(&self.file, next..next + size as i64, now)?;
        let made = &mut *lock(&self.made);
        made.batch.clear();
        let mut batch = Vec::new();
        for (number, input) in (next..).zip(rendered) {
            let (mut record, is_filtered) = (input.record, input.is_filtered);
            let in_turn = (number % i64::from(self.partitions)) as i32;
            // With one key per partition, repartitioning by key keeps the order.
            let key = record
                .key
                .get_or_insert_with(|| in_turn.to_string().into_bytes());
            let partition = match self.file.input.key {
                Some(_) => {
                    let next = (made.by_key.len() % self.partitions as usize) as i32;
                    *made.by_key.entry(hash_of(key)).or_insert(next)
                }
                None => in_turn,
            };
            let id = self
                .file
                .input
                .id
                .as_ref()
                .and_then(|it| it.find(&record.borrowed()).pop());
            let is_new = made
                .by_record
                .insert(hash(&record.borrowed()), number)
                .is_none()
                && id.is_none_or(|id| made.by_id.insert(hash_of(id), number).is_none());
            if !is_new {
                let at = self
                    .file
                    .input
                    .value
                    .as_ref()
                    .map_or(0..0, |it| it.at.clone());
                let why = format!(
                    "input {number} cannot be told from an earlier one; give each its own id"
                );
                return Err(self.file.source().error_at(at, why));
            }
            made.partitions.push(partition);
            made.batch.insert(number, record);
            batch.push((number, partition, is_filtered));
        }
        Ok(batch)
    }

    /// The number that an output's id names. It may be that of no input.
    pub fn number_of(&self, id: &str) -> Option<i64> {
        match self.file.input.id {
            Some(_) => lock(&self.made).by_id.get(&hash_of(id)).copied(),
            None => ids::number_in(id),
        }
    }

    /// The partition of an input of this run.
    pub fn partition_of(&self, number: i64) -> Option<i32> {
        let at = usize::try_from(number.checked_sub(self.first)?).ok()?;
        lock(&self.made).partitions.get(at).copied()
    }

    /// An input for a message, or the first one. Its `timestamp` is the present one.
    pub fn quote(&self, number: Option<i64>) -> String {
        let now = broker::clock::unix_millis();
        let input = rendering::one(&self.file, number.unwrap_or(self.first), now);
        input.map_or_else(|error| error.what, |it| ids::quote(&it.record.borrowed()))
    }
}

impl Described for Inputs {
    fn record(&self, value: i64) -> Record {
        lock(&self.made)
            .batch
            .get(&value)
            .cloned()
            .unwrap_or_default()
    }

    fn identify(&self, record: &Record<&[u8]>, partition: i32) -> Option<i64> {
        let number = lock(&self.made).by_record.get(&hash(record)).copied();
        number.filter(|it| self.partition_of(*it) == Some(partition))
    }
}
