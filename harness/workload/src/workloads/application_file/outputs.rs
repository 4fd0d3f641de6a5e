//! The `[output]` table of an application file, or its `[[output]]` tables.

use std::ops::Deref;

use checker_history::application::{AT_LEAST_ONCE, Aggregate, Destination, EXACTLY_ONCE};
use harness_base::record::Record;
use harness_base::source::SourceError;
use harness_base::table::{Parsed, Table, Value};
use harness_base::template::Template;

use super::Input;
use super::entries::{command, condition, excludes, expression, one_of, place, section, topics};
use super::ids::{IdPlace, Part};

const KEYS: [&str; 16] = [
    "topic",
    "list",
    "list-in",
    "id",
    "when",
    "guarantee",
    "in-order",
    "partitioned-by-key",
    "decode",
    "count",
    "sum",
    "group-by",
    "key",
    "total",
    "latest",
    "deletes",
];

/// There is always at least one.
#[derive(Debug)]
pub(in crate::workloads) struct Outputs(Vec<Output>);

#[derive(Debug, Default)]
pub(in crate::workloads) struct Output {
    pub destination: Destination,
    pub id: IdPlace,
    /// The command of a sink.
    pub list: Option<Template>,
    /// The Compose service in which that command runs.
    pub list_in: Option<String>,
    /// The condition for the inputs that belong here.
    pub when: Option<Template>,
    /// The command that turns the bytes of a record into text.
    pub decode: Option<Template>,
    pub aggregation: Option<Aggregation>,
    /// The condition for the inputs that delete their key from a sink with latest values.
    pub deletes: Option<Template>,
}

#[derive(Debug)]
pub(in crate::workloads) struct Aggregation {
    /// What an input adds. Without it, inputs are counted.
    pub amount: Option<Template>,
    /// To whose total it adds. Without it, that is its own key.
    pub group_by: Option<Template>,
    /// Where a result has its key, and where its count or sum.
    key: IdPlace,
    total: IdPlace,
}

/// One result of an aggregation.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::workloads) struct Total {
    pub key: String,
    pub value: f64,
}

impl Default for Outputs {
    fn default() -> Self {
        Self(vec![Output::default()])
    }
}

impl Deref for Outputs {
    type Target = [Output];

    fn deref(&self) -> &[Output] {
        &self.0
    }
}

impl Outputs {
    pub(super) fn read(top: &Table<'_>, input: &Input) -> Parsed<Self> {
        let Some(value) = top.entries.get("output") else {
            let mut output = Output {
                id: input.id.clone().unwrap_or_default(),
                ..Output::default()
            };
            output.destination.partitioned_by_key =
                switch(top, "partitioned-by-key")? == Some(true);
            return Ok(Self(vec![output]));
        };
        let tables = match value.get_ref().as_array() {
            Some(tables) if !tables.is_empty() => &tables[..],
            _ => std::slice::from_ref(value),
        };
        let mut outputs: Vec<Output> = Vec::new();
        for value in tables {
            let table = section(top, value, "[output]", &KEYS)?;
            let output = Output::read(&table, top, input)?;
            let own = &output.destination.topics;
            if tables.len() > 1 && own.is_empty() && output.list.is_none() {
                let why = "each of several outputs needs a `topic` or a `list`";
                return Err(mistake(&table, "topic", why));
            }
            let mut earlier = outputs.iter().flat_map(|output| &output.destination.topics);
            if let Some(topic) = earlier.find(|topic| own.contains(topic)) {
                let why = format!("topic {topic} belongs to an earlier output; name it only once");
                return Err(mistake(&table, "topic", &why));
            }
            outputs.push(output);
        }
        Ok(Self(outputs))
    }
}

impl Output {
    fn read(table: &Table<'_>, top: &Table<'_>, input: &Input) -> Parsed<Self> {
        let of_topics = ["topic", "decode", "partitioned-by-key"];
        excludes(table, "list", &of_topics, "a sink lists its outputs")?;
        let keeps_latest = Self::is_latest(table, input)?;
        let mut output = Self {
            destination: Destination::default(),
            id: place(table, "id")?.or(input.id.clone()).unwrap_or_default(),
            list: command(table, "list")?,
            list_in: table.get("list-in", |value| table.string(value).map(str::to_owned))?,
            when: condition(table, "when")?,
            decode: command(table, "decode")?,
            aggregation: Aggregation::read(table)?,
            deletes: condition(table, "deletes")?,
        };
        let mut guarantee = one_of(table, "guarantee", [AT_LEAST_ONCE, EXACTLY_ONCE])?;
        let by_key = switch(table, "partitioned-by-key")?.or(switch(top, "partitioned-by-key")?);
        let destination = &mut output.destination;
        destination.topics = topics(table, "topic")?;
        destination.in_order = switch(table, "in-order")?;
        if let Some(aggregation) = &output.aggregation {
            guarantee.get_or_insert(EXACTLY_ONCE);
            destination.aggregate = Some(aggregation.kind());
        } else if keeps_latest {
            // Only final values are compared, whatever the top of the file promises.
            guarantee = Some(AT_LEAST_ONCE);
            destination.in_order = Some(false);
            destination.aggregate = Some(Aggregate::Latest);
        } else {
            destination.partitioned_by_key = by_key == Some(true) && output.list.is_none();
        }
        destination.guarantee = guarantee.map(str::to_owned);
        output.check_against(input, table, top)?;
        Ok(output)
    }

    /// Reads the key `latest`, and refuses what does not go with it.
    fn is_latest(table: &Table<'_>, input: &Input) -> Parsed<bool> {
        if switch(table, "latest")? != Some(true) {
            return match first_of(table, &["deletes"]) {
                Some(key) => Err(mistake(table, key, "`deletes` needs `latest = true`")),
                None => Ok(false),
            };
        }
        let of_totals = ["count", "sum", "group-by", "key", "total"];
        excludes(
            table,
            "latest",
            &of_totals,
            "the listed id tells the key and the value",
        )?;
        excludes(
            table,
            "latest",
            &["in-order", "guarantee"],
            "only final values are checked",
        )?;
        let why = if !table.entries.contains_key("list") {
            "`latest` describes a sink; add a `list` command that prints the id of each key's value"
        } else if input.key.is_none() && input.list.is_none() {
            "`latest` needs inputs with keys; add to [input] a key such as \
             `key = \"c{{ id // 4 - id % 4 * 25 }}\"`"
        } else {
            return Ok(true);
        };
        Err(mistake(table, "latest", why))
    }

    /// Whether it is a sink that keeps only each key's latest value.
    pub fn keeps_latest(&self) -> bool {
        self.destination.aggregate == Some(Aggregate::Latest)
    }

    /// Refuses what cannot be checked with such an input.
    fn check_against(&self, input: &Input, table: &Table<'_>, top: &Table<'_>) -> Parsed<()> {
        let topics = &self.destination.topics;
        if input
            .topic
            .as_ref()
            .is_some_and(|topic| topics.contains(topic))
        {
            let why = "this is the input topic; name the one that the application writes";
            return Err(mistake(table, "topic", why));
        }
        if self.list_in.is_some() && self.list.is_none() {
            return Err(mistake(
                table,
                "list-in",
                "`list-in` needs a `list` command",
            ));
        }
        if input.list.is_some() && self.list.is_some() {
            let why = "both sides have a `list`; give one of them a `topic`";
            return Err(mistake(table, "list", why));
        }
        if let Some(key) =
            first_of(table, &["when", "count", "sum"]).filter(|_| input.list.is_some())
        {
            let why = format!("`{key}` needs an input topic, and a source has none; remove it");
            return Err(mistake(table, key, &why));
        }
        let Some(aggregate) = self.destination.aggregate else {
            return Ok(());
        };
        let why = if input.starts_at_latest {
            "a final value must cover every input; remove `auto-offset-reset`, and let the application \
             start at the earliest offset"
        } else if switch(top, "allow-existing")? == Some(true) {
            "each key must begin without a value; remove `allow-existing`, and use fresh topics"
        } else if topics.len() > 1 {
            "the totals must be in one topic; give each topic its own [[output]]"
        } else {
            return Ok(());
        };
        Err(mistake(table, aggregate.name(), why))
    }

    /// Its topics in a run whose main topic is `stem`.
    pub fn topics(&self, stem: &str) -> Vec<String> {
        match &self.destination.topics[..] {
            [] if self.list.is_none() => vec![format!("{stem}.output")],
            named => named.to_vec(),
        }
    }

    /// Whether the run's flags say all that a checker must know about it.
    pub(super) fn is_plain(&self) -> bool {
        let mut promises = self.destination.clone();
        promises.topics.pop();
        promises == Destination::default()
    }

    /// Those of its templates that are rendered for each input.
    pub(super) fn templates(&self) -> impl Iterator<Item = &Template> {
        let of_totals = self
            .aggregation
            .iter()
            .flat_map(|totals| [&totals.amount, &totals.group_by]);
        of_totals.flatten().chain(&self.when).chain(&self.deletes)
    }
}

impl Aggregation {
    fn read(table: &Table<'_>) -> Parsed<Option<Self>> {
        let amount = expression(table, "sum")?;
        if switch(table, "count")? != Some(true) && amount.is_none() {
            let Some(key) = first_of(table, &["group-by", "key", "total"]) else {
                return Ok(None);
            };
            let why = format!("`{key}` describes an aggregation; add `count = true` or `sum`");
            return Err(mistake(table, key, &why));
        }
        excludes(table, "count", &["sum"], "an output has one total")?;
        for key in ["count", "sum"] {
            let of_records = ["id", "in-order", "partitioned-by-key"];
            excludes(table, key, &of_records, "only final values are checked")?;
        }
        let own_key = IdPlace {
            part: Part::Key,
            ..IdPlace::default()
        };
        Ok(Some(Self {
            amount,
            group_by: expression(table, "group-by")?,
            key: place(table, "key")?.unwrap_or(own_key),
            total: place(table, "total")?.unwrap_or_default(),
        }))
    }

    fn kind(&self) -> Aggregate {
        match self.amount {
            Some(_) => Aggregate::Sum,
            None => Aggregate::Count,
        }
    }

    /// A tombstone takes its key back to 0.
    pub fn total_in(&self, record: &Record<&[u8]>) -> Option<Total> {
        let deleted = record.value.is_none().then_some(0.0);
        Some(Total {
            key: self.key.find_one(record)?,
            value: self.total.find_number(record).or(deleted)?,
        })
    }

    /// A line of a sink has a key and then a total, unless the file says where they are.
    pub fn total_in_line(&self, line: &str) -> Option<Total> {
        let columns = line.rsplit_once([' ', '\t', ',', ';', '|', '=']);
        let (key, total) = columns.unwrap_or_default();
        let key = key.trim_end_matches([' ', '\t', ',', ';', '|', '=']);
        let find = |place: &IdPlace, column: &str| {
            let text = if place.is_whole() { column } else { line };
            place.find_in(text.as_bytes()).into_iter().next()
        };
        let value: f64 = find(&self.total, total)?.parse().ok()?;
        let key = find(&self.key, key)?;
        value.is_finite().then_some(Total { key, value })
    }
}

fn switch(table: &Table<'_>, key: &str) -> Parsed<Option<bool>> {
    table.get(key, |value| table.switch(value))
}

/// The first of these keys that the table has.
fn first_of(table: &Table<'_>, keys: &[&'static str]) -> Option<&'static str> {
    keys.iter()
        .copied()
        .find(|key| table.entries.contains_key(*key))
}

/// An error at this key, or at the table if it lacks the key.
fn mistake(table: &Table<'_>, key: &str, why: &str) -> SourceError {
    let at = table.entries.get(key).map_or(table.at.clone(), Value::span);
    table.file.error_at(at, why)
}
