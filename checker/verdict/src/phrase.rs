//! Formats counts of findings in a broker user's terms.

use checker_analysis::Kind;
use checker_analysis::definition::Counted;

/// Describes `total` findings of a Kafka-model anomaly type.
pub(crate) fn phrase(kind: Kind, total: u64) -> String {
    let (n, name) = (grouped(total), kind.name());
    let logs = kind.definition().logs.expect("it was found in a log");
    match logs.counted {
        Counted::Once(words) => words.to_owned(),
        Counted::Each(one, _) if total == 1 => format!("{n} {one}"),
        Counted::Each(_, many) => format!("{n} {many}"),
        Counted::Cycles => {
            let plural = if total == 1 {
                "cycle was"
            } else {
                "cycles were"
            };
            format!("{n} {name} dependency {plural} found")
        }
    }
}

/// 1234567 as 1,234,567.
pub(crate) fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// `a, b and c`
pub(crate) fn joined(parts: &[String]) -> String {
    match parts {
        [] => "nothing".to_owned(),
        [one] => one.clone(),
        [init @ .., last] => format!("{} and {last}", init.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_grouped() {
        assert_eq!(
            [1, 999, 1000, 1_234_567].map(grouped),
            ["1", "999", "1,000", "1,234,567"]
        );
    }

    #[test]
    fn only_cycles_are_called_so() {
        for kind in Kind::of_logs() {
            let cycle = kind == Kind::ReadSkew || kind.name().starts_with('G');
            let called = phrase(kind, 2).contains("dependency cycles");
            assert_eq!(called, cycle && kind != Kind::G1a, "{}", kind.name());
        }
    }

    #[test]
    fn one_and_many() {
        assert_eq!(
            phrase(Kind::Duplicate, 1),
            "1 message was seen at two offsets"
        );
        assert_eq!(
            phrase(Kind::Duplicate, 1200),
            "1,200 messages were seen at two offsets"
        );
        assert!(phrase(Kind::G1c, 2).contains("G1c"));
    }
}
