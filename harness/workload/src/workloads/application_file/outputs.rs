//! The `[output]` table of an application file, or its `[[output]]` tables.

use std::ops::Deref;

use checker_history::application::{AT_LEAST_ONCE, Aggregate, Destination, EXACTLY_ONCE};
use harness_base::record::Record;
use harness_base::source::{self, Parsed, Text};
use harness_base::template::Template;
use toml::Spanned;

use super::Input;
use super::document::{
    Document, Guarantee, OutputTable, command, condition, excludes, expression, first_of, given,
    list_of, value_of,
};
use super::ids::{IdPlace, Part};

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
    pub(super) fn read(file: &Text<'_>, top: &mut Document, input: &Input) -> Parsed<Self> {
        let plain = || vec![Spanned::new(0..0, OutputTable::default())];
        let at = top.output.as_ref().map_or(0..0, Spanned::span);
        let tables = top.output.take().map_or_else(plain, source::items);
        if tables.is_empty() {
            return Err(file.error_at(at, "expected a table such as [output]"));
        }
        let are_several = tables.len() > 1;
        let mut outputs: Vec<Output> = Vec::new();
        for table in tables {
            let topic = table.get_ref().topic.as_ref();
            let at = topic.map_or(table.span(), Spanned::span);
            let output = Output::read(file, table.into_inner(), top, input)?;
            let own = &output.destination.topics;
            let mut earlier = outputs.iter().flat_map(|output| &output.destination.topics);
            let why = if are_several && own.is_empty() && output.list.is_none() {
                "each of several outputs needs a `topic` or a `list`".to_owned()
            } else if input
                .topic
                .as_ref()
                .is_some_and(|topic| own.contains(topic))
            {
                "this is the input topic; name the one that the application writes".to_owned()
            } else if let Some(topic) = earlier.find(|topic| own.contains(topic)) {
                format!("topic {topic} belongs to an earlier output; name it only once")
            } else if output.destination.aggregate.is_some() && own.len() > 1 {
                "the totals must be in one topic; give each topic its own [[output]]".to_owned()
            } else {
                outputs.push(output);
                continue;
            };
            return Err(file.error_at(at, why));
        }
        Ok(Self(outputs))
    }
}

impl Output {
    fn read(file: &Text<'_>, table: OutputTable, top: &Document, input: &Input) -> Parsed<Self> {
        let of_topics = given!(table: topic, decode, partitioned_by_key);
        excludes(
            file,
            &given!(table: list),
            &of_topics,
            "a sink lists its outputs",
        )?;
        let keeps_latest = Self::is_latest(file, &table, input)?;
        let mut output = Self {
            destination: Destination::default(),
            id: value_of(&table.id).or(input.id.clone()).unwrap_or_default(),
            list: command(file, &table.list)?,
            list_in: value_of(&table.list_in),
            when: condition(file, &table.when)?,
            decode: command(file, &table.decode)?,
            aggregation: Aggregation::read(file, &table)?,
            deletes: condition(file, &table.deletes)?,
        };
        let mut guarantee = value_of(&table.guarantee).map(Guarantee::name);
        let by_key = value_of(&table.partitioned_by_key).unwrap_or(top.partitioned_by_key);
        let destination = &mut output.destination;
        destination.in_order = value_of(&table.in_order);
        if let Some(aggregation) = &output.aggregation {
            guarantee.get_or_insert(EXACTLY_ONCE);
            destination.aggregate = Some(aggregation.kind());
        } else if keeps_latest {
            // Only final values are compared, whatever the top of the file promises.
            guarantee = Some(AT_LEAST_ONCE);
            destination.in_order = Some(false);
            destination.aggregate = Some(Aggregate::Latest);
        } else {
            destination.partitioned_by_key = by_key && output.list.is_none();
        }
        destination.guarantee = guarantee.map(str::to_owned);
        output.check_against(file, &table, top, input)?;
        output.destination.topics = list_of(table.topic).map(|topic| topic.0).collect();
        Ok(output)
    }

    /// Reads the key `latest`, and refuses what does not go with it.
    fn is_latest(file: &Text<'_>, table: &OutputTable, input: &Input) -> Parsed<bool> {
        let Some(latest) = table.latest.as_ref().filter(|latest| *latest.get_ref()) else {
            return match &table.deletes {
                Some(key) => Err(file.error_at(key.span(), "`deletes` needs `latest = true`")),
                None => Ok(false),
            };
        };
        let own = given!(table: latest);
        let of_totals = given!(table: count, sum, group_by, key, total);
        excludes(
            file,
            &own,
            &of_totals,
            "the listed id tells the key and the value",
        )?;
        let of_records = given!(table: in_order, guarantee);
        excludes(file, &own, &of_records, "only final values are checked")?;
        let why = if table.list.is_none() {
            "`latest` describes a sink; add a `list` command that prints the id of each key's value"
        } else if input.key.is_none() && input.list.is_none() {
            "`latest` needs inputs with keys; add to [input] a key such as \
             `key = \"c{{ id // 4 - id % 4 * 25 }}\"`"
        } else {
            return Ok(true);
        };
        Err(file.error_at(latest.span(), why))
    }

    /// Whether it is a sink that keeps only each key's latest value.
    pub(crate) fn keeps_latest(&self) -> bool {
        self.destination.aggregate == Some(Aggregate::Latest)
    }

    /// Refuses what cannot be checked with such an input.
    fn check_against(
        &self,
        file: &Text<'_>,
        table: &OutputTable,
        top: &Document,
        input: &Input,
    ) -> Parsed<()> {
        if let (Some(service), None) = (&table.list_in, &table.list) {
            return Err(file.error_at(service.span(), "`list-in` needs a `list` command"));
        }
        if let (Some(list), Some(_)) = (&table.list, &input.list) {
            let why = "both sides have a `list`; give one of them a `topic`";
            return Err(file.error_at(list.span(), why));
        }
        if let (Some((key, at)), Some(_)) =
            (first_of(&given!(table: when, count, sum)), &input.list)
        {
            let why = format!("`{key}` needs an input topic, and a source has none; remove it");
            return Err(file.error_at(at, why));
        }
        let aggregate = self.destination.aggregate;
        let Some((_, at)) = aggregate.and(first_of(&given!(table: count, sum, latest))) else {
            return Ok(());
        };
        let why = if input.starts_at_latest {
            "a final value must cover every input; remove `auto-offset-reset`, and let the application \
             start at the earliest offset"
        } else if top.allow_existing {
            "each key must begin without a value; remove `allow-existing`, and use fresh topics"
        } else {
            return Ok(());
        };
        Err(file.error_at(at, why))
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
    fn read(file: &Text<'_>, table: &OutputTable) -> Parsed<Option<Self>> {
        let amount = expression(file, &table.sum)?;
        if value_of(&table.count) != Some(true) && amount.is_none() {
            let Some((key, at)) = first_of(&given!(table: group_by, key, total)) else {
                return Ok(None);
            };
            let why = format!("`{key}` describes an aggregation; add `count = true` or `sum`");
            return Err(file.error_at(at, why));
        }
        let totals = given!(table: count, sum);
        excludes(file, &totals[..1], &totals[1..], "an output has one total")?;
        let of_records = given!(table: id, in_order, partitioned_by_key);
        excludes(file, &totals, &of_records, "only final values are checked")?;
        let own_key = IdPlace {
            part: Part::Key,
            ..IdPlace::default()
        };
        Ok(Some(Self {
            amount,
            group_by: expression(file, &table.group_by)?,
            key: value_of(&table.key).unwrap_or(own_key),
            total: value_of(&table.total).unwrap_or_default(),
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
