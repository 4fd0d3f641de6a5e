//! Makes the records of the application's input topic, and recognises them and their ids again.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::ops::Range;
use std::sync::{Arc, Mutex};

use harness_base::record::{Described, Record};
use harness_base::source::{Parsed, SourceError};
use harness_base::template::Template;
use harness_base::threads::lock;

use super::rendering::{self, Expected, Lookahead};
use super::{ApplicationFile, ids};

/// A longer key is recorded as its beginning and a hash.
const KEY_BYTES_MAX: usize = 64;

/// Checks that the file gives inputs that can be told apart. `at` is its table `[input]`.
pub(in crate::workloads) fn try_out(file: &ApplicationFile, at: Range<usize>) -> Parsed<()> {
    let again = 1 + file.input.samples.len().max(1) as i64;
    let first = rendering::one(file, 1, 0)?.record;
    let other = rendering::one(file, again, 0)?.record;
    rendering::try_later_inputs(file)?;
    let id_of = |record: &Record| file.input.id.as_ref().map(|it| it.find(&record.borrowed()));
    let shown = ids::quote(&first.borrowed());
    let why = match id_of(&first) {
        _ if file.input.list.is_some() || first.value.is_none() => return Ok(()),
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
    /// The key of each input, if the file gives them keys.
    keys: Vec<String>,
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
    lookahead: Mutex<Lookahead>,
}

/// An input that is about to be sent.
#[derive(Debug)]
pub(in crate::workloads) struct NewInput {
    pub number: i64,
    pub partition: i32,
    /// Its key, before any encoding.
    key: String,
    /// It must have no output anywhere.
    pub is_filtered: bool,
    /// What it must cause in each of the file's outputs.
    pub expected: Vec<Expected>,
}

impl NewInput {
    /// The key to whose total it adds in this output, and how much.
    pub fn amount_in(&self, output: usize) -> Option<(&str, f64)> {
        match &self.expected[output] {
            Expected::Amount { key, amount } => {
                Some((key.as_ref().unwrap_or(&self.key).trim(), *amount))
            }
            Expected::Nothing | Expected::Record | Expected::Latest(_) => None,
        }
    }

    /// Its key, and the value that it gives that key in a sink with latest values.
    pub fn update_in(&self, output: usize) -> Option<(&str, i64)> {
        match self.expected[output] {
            Expected::Latest(value) => Some((&self.key, value)),
            _ => None,
        }
    }
}

/// A key for the history. Different keys give different texts.
pub(in crate::workloads) fn key_text(key: &[u8]) -> String {
    match str::from_utf8(key) {
        _ if key.len() > KEY_BYTES_MAX => {
            format!("{}…{:x}", key[..KEY_BYTES_MAX].escape_ascii(), hash_of(key))
        }
        Ok(text) if !text.contains('\\') => text.to_owned(),
        _ => key.escape_ascii().to_string(),
    }
}

/// An application may read the id `007` as a number.
fn hash_of_id(id: &str) -> u64 {
    let is_number = id.bytes().all(|byte| byte.is_ascii_digit());
    hash_of(if is_number {
        id.trim_start_matches('0')
    } else {
        id
    })
}

fn in_one_line(error: &SourceError) -> String {
    format!("{}:{}: {}", error.file, error.line, error.what)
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
            lookahead: Mutex::default(),
        }
    }

    /// Makes the next batch, whose records `encode` may rewrite. It has fewer than `size` inputs if
    /// they are large.
    pub fn next_batch(
        &self,
        size: usize,
        encode: impl FnOnce(&mut [Record]) -> Result<(), String>,
    ) -> Result<Vec<NewInput>, String> {
        let next = self.first + lock(&self.made).partitions.len() as i64;
        let now = broker_runtime::clock::unix_millis();
        let numbers = next..next + size as i64;
        let rendered = rendering::batch(&self.file, numbers, now, &mut lock(&self.lookahead));
        let rendered = rendered.map_err(|error| in_one_line(&error))?;
        let mut batch = Vec::new();
        let mut records = Vec::new();
        for (number, mut input) in (next..).zip(rendered) {
            let partition = self.register(number, &mut input.record)?;
            let key = input.record.key.as_deref().unwrap_or_default();
            batch.push(NewInput {
                number,
                partition,
                key: String::from_utf8_lossy(key).into_owned(),
                is_filtered: input.is_filtered,
                expected: input.expected,
            });
            records.push(input.record);
        }
        encode(&mut records)?;

        let mut made = lock(&self.made);
        made.batch.clear();
        for (number, record) in (next..).zip(records) {
            if made
                .by_record
                .insert(hash(&record.borrowed()), number)
                .is_some()
            {
                return Err(self.not_unique(number, self.file.input.encode.as_ref()));
            }
            made.batch.insert(number, record);
        }
        Ok(batch)
    }

    /// Remembers the next input's id and key, and returns its partition.
    fn register(&self, number: i64, record: &mut Record) -> Result<i32, String> {
        let mut made = lock(&self.made);
        let mut partition = (number % i64::from(self.partitions)) as i32;
        if let Some(key) = &record.key {
            let next = (made.by_key.len() % self.partitions as usize) as i32;
            partition = *made.by_key.entry(hash_of(key)).or_insert(next);
            made.keys.push(key_text(key));
        } else {
            // With one key per partition, repartitioning by key keeps the order.
            record.key = Some(partition.to_string().into_bytes());
        }
        made.partitions.push(partition);
        let place = self.file.input.id.as_ref();
        if let Some(id) = place.and_then(|place| place.find(&record.borrowed()).pop())
            && made.by_id.insert(hash_of_id(&id), number).is_some()
        {
            return Err(self.not_unique(number, None));
        }
        Ok(partition)
    }

    /// An error at `cause`, or else at the template of the value.
    fn not_unique(&self, number: i64, cause: Option<&Template>) -> String {
        let cause = cause.or(self.file.input.value.as_ref());
        let at = cause.map_or(0..0, |template| template.at.clone());
        let why =
            format!("input {number} cannot be told from an earlier one; give each its own id");
        in_one_line(&self.file.source().error_at(at, why))
    }

    /// The key that the file has given an input of this run.
    pub fn key_of(&self, number: i64) -> Option<String> {
        let at = usize::try_from(number.checked_sub(self.first)?).ok()?;
        lock(&self.made).keys.get(at).cloned()
    }

    /// The number that an output's id names. It may be that of no input.
    pub fn number_of(&self, id: &str) -> Option<i64> {
        match self.file.input.id {
            Some(_) => lock(&self.made).by_id.get(&hash_of_id(id)).copied(),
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
        let now = broker_runtime::clock::unix_millis();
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
