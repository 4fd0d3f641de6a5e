//! Tables of the records around an offset: see [`crate::data::order`].

use std::collections::BTreeMap;

use checker_base::text::in_words;
use serde_json::Value as Json;

use crate::data::order::{Cell, KeyOffset, Order, PLACES, orders};
use crate::facts::Facts;
use crate::witness;

/// One cell.
pub struct CellView {
    /// The text.
    pub text: String,
    /// The CSS class: `silent`, `gap`, `same`, `other`.
    pub class: &'static str,
    /// The column in question.
    pub focus: bool,
}

/// One row.
pub struct RowView {
    /// The observer.
    pub who: String,
    /// By offset.
    pub cells: Vec<CellView>,
}

/// One table; without rows, there is nothing to show.
#[derive(Default)]
pub struct OrderView {
    /// The caption.
    pub caption: String,
    /// Columns: offset, and whether it is the one in question.
    pub offsets: Vec<(i64, bool)>,
    /// Rows.
    pub rows: Vec<RowView>,
}

/// All tables of the page, by key and offset.
pub struct Orders {
    found: BTreeMap<KeyOffset, Order>,
}

/// Witnesses of one type whose neighbourhood is shown.
const PER_TYPE: usize = 8;

impl Orders {
    /// Builds the tables for the offsets of stories and witnesses.
    pub fn gather(facts: &Facts<'_>) -> Orders {
        let Some(verdict) = facts.verdict else {
            return Orders {
                found: BTreeMap::new(),
            };
        };
        let mut places = Vec::new();
        let mut shown: BTreeMap<&str, usize> = BTreeMap::new();
        for story in &verdict.stories {
            let shown = shown.entry(&story.anomaly).or_default();
            if *shown < PER_TYPE {
                *shown += 1;
                places.extend(place(facts, &story.key, story.offset));
            }
        }
        for details in verdict.anomalies.values() {
            for one in witness::list(details).into_iter().take(PER_TYPE) {
                places.extend(place_of(facts, one));
            }
        }
        places.truncate(PLACES);
        Orders {
            found: orders(facts.history, &places, facts.end),
        }
    }

    /// The table around an offset of a key.
    pub fn at(&self, facts: &Facts<'_>, key: &str, offset: Option<i64>) -> OrderView {
        let order = place(facts, key, offset).and_then(|place| self.found.get(&place));
        order.map(|order| view(key, order)).unwrap_or_default()
    }

    /// The table around the offset that a witness names.
    pub fn of(&self, facts: &Facts<'_>, witness: &Json) -> OrderView {
        let order = place_of(facts, witness).and_then(|place| self.found.get(&place));
        let key = witness.get("key").map_or_else(String::new, in_words);
        order.map(|order| view(&key, order)).unwrap_or_default()
    }
}

fn place(facts: &Facts<'_>, key: &str, offset: Option<i64>) -> Option<KeyOffset> {
    let key = facts.keys().find(key)?;
    let offset = offset.filter(|offset| (0..1 << 60).contains(offset))?;
    Some(KeyOffset { key, offset })
}

fn place_of(facts: &Facts<'_>, witness: &Json) -> Option<KeyOffset> {
    let key = in_words(witness.get("key")?);
    let single = witness.get("offset").and_then(Json::as_i64);
    let several = || witness.get("offsets")?.as_array()?.first()?.as_i64();
    place(facts, &key, single.or_else(several))
}

fn view(key: &str, order: &Order) -> OrderView {
    let focus = |offset: &i64| *offset == order.focus;
    OrderView {
        caption: format!(
            "Who saw what around offset {} of {}; e3 stands for leader epoch 3",
            order.focus,
            checker_base::text::clip(key, 100)
        ),
        offsets: order.offsets.iter().map(|o| (*o, focus(o))).collect(),
        rows: order
            .rows
            .iter()
            .map(|row| RowView {
                who: row.who.clone(),
                cells: row
                    .cells
                    .iter()
                    .zip(&order.offsets)
                    .map(|(cell, offset)| cell_view(cell, focus(offset)))
                    .collect(),
            })
            .collect(),
    }
}

fn cell_view(cell: &Cell, focus: bool) -> CellView {
    let (text, class) = match cell {
        Cell::Silent => ("·".to_owned(), "silent"),
        Cell::Absent => ("✖ nothing".to_owned(), "gap"),
        Cell::Message(text) => (text.clone(), "same"),
        Cell::Other(text) => (format!("≠ {text}"), "other"),
    };
    CellView { text, class, focus }
}
