//! The report and `checker explain` mark the same message as the wrong one.

use std::collections::BTreeSet;

use checker::api::{History, Options};
use checker_draw::{Ink, Shape};
use checker_history::script::script;
use checker_report::data::order::{Cell, KeyOffset, orders};
use checker_report::explain::explain;

/// The messages at offset 0 of `x` that the report's table marks in a consumer's row.
fn marked_in_the_report(history: &History) -> BTreeSet<String> {
    let key = history.keys().find("x").expect("a key");
    let place = KeyOffset { key, offset: 0 };
    let tables = orders(history, &[place], 0);
    let rows = tables[&place].rows.iter();
    let polled = rows.filter(|row| row.who.starts_with("consumer "));
    let marked = polled.filter_map(|row| match &row.cells[0] {
        Cell::Other(value) => Some(value.clone()),
        _ => None,
    });
    marked.collect()
}

/// The messages in cells that the picture fills with the alarm colour.
fn marked_in_the_picture(history: &History) -> BTreeSet<String> {
    let name = "inconsistent-offsets/1".parse().expect("a name");
    let explained = explain(history, &Options::default(), &name).expect("a finding");
    // A cell is a fill, an outline and a text such as `r7`.
    let cells = explained.picture.items.windows(3);
    let marked = cells.filter_map(|cell| match (&cell[0].shape, &cell[2].shape) {
        (Shape::Rect(_, fill), Shape::Text { text, .. }) if fill.ink == Ink::Alarm => {
            let value: u64 = text.strip_prefix(['r', 'w'])?.parse().ok()?;
            Some(value.to_string())
        }
        _ => None,
    });
    marked.collect()
}

fn assert_wrong(text: &str, wrong: &str) {
    let (history, wrong) = (script(text), BTreeSet::from([wrong.to_owned()]));
    assert_eq!(marked_in_the_report(&history), wrong, "the report");
    assert_eq!(marked_in_the_picture(&history), wrong, "the picture");
}

#[test]
fn a_dirty_read_is_wrong_although_it_came_first() {
    let text = "
        0 info send x=7
        1 ok poll x:7@0
        2 ok send x=8@0
        3 ok poll x:8@0
    ";
    assert_wrong(text, "7");
}

#[test]
fn an_unacknowledged_message_is_wrong_although_it_came_last() {
    let text = "
        0 ok send x=7@0
        1 ok poll x:7@0
        2 info send x=8
        3 ok poll x:8@0
    ";
    assert_wrong(text, "8");
}

#[test]
fn of_two_acknowledged_messages_the_one_that_did_not_survive_is_wrong() {
    let text = "
        0 ok send x=7@0
        1 ok poll x:7@0
        2 ok send x=8@0
        3 ok poll x:8@0
    ";
    assert_wrong(text, "7");
}
