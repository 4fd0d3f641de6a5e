//! The one parser of the durations that users write, such as `500ms`, `90s`, `2m` or `1h30m`.

use std::time::Duration;

use jiff::{SignedDuration, Span, SpanRelativeTo};

/// What a number without a unit counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Unit {
    /// As in most flags.
    Seconds,
    /// As in Kafka's settings.
    Milliseconds,
}

impl Unit {
    fn per_second(self) -> f64 {
        match self {
            Self::Seconds => 1.0,
            Self::Milliseconds => 1_000.0,
        }
    }

    /// Its name in the plural.
    pub fn name(self) -> &'static str {
        match self {
            Self::Seconds => "seconds",
            Self::Milliseconds => "milliseconds",
        }
    }

    /// The help of a flag, with the unit of its bare numbers in front of any `[default: ...]`.
    pub fn explained_in(self, help: &str) -> String {
        let (text, brackets) = help.split_at(help.find(" [").unwrap_or(help.len()));
        format!("{text}. A bare number counts {}{brackets}", self.name())
    }

    /// Parses a duration. A number without a unit is of this one.
    pub fn parse(self, text: &str) -> Result<Duration, String> {
        let duration = match text.parse::<f64>() {
            Ok(number) => Duration::try_from_secs_f64(number / self.per_second()).ok(),
            Err(_) => with_units(text),
        };
        duration.ok_or_else(|| {
            format!(
                "`{text}` is not a duration; write a number of {}, or one with a unit, such as \
                 500ms, 90s, 2m or 1h30m",
                self.name()
            )
        })
    }

    /// Writes a duration as a number of this unit.
    pub fn bare(self, duration: Duration) -> String {
        match self {
            Self::Seconds => duration.as_secs_f64().to_string(),
            Self::Milliseconds => duration.as_millis().to_string(),
        }
    }
}

fn with_units(text: &str) -> Option<Duration> {
    let span: Span = text.parse().ok()?;
    let duration = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    duration.try_into().ok()
}

/// Writes a duration as a user would: `8h20m`.
pub fn with_unit(duration: Duration) -> String {
    let signed = SignedDuration::try_from(duration).unwrap_or(SignedDuration::MAX);
    format!("{signed:#}").replace(' ', "")
}

/// The durations that one flag takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    unit: Unit,
    least: Duration,
    most: Duration,
    /// Outside of these two, a number without a unit was probably meant in another one.
    least_plausible: Duration,
    most_plausible: Duration,
}

impl Limits {
    /// For a flag whose bare numbers are seconds.
    pub const fn seconds(least: u64, most: u64) -> Self {
        let least = Duration::from_secs(least);
        Self::new(Unit::Seconds, least, Duration::from_secs(most))
    }

    /// For a flag whose bare numbers are milliseconds.
    pub const fn milliseconds(least: u64, most: u64) -> Self {
        let least = Duration::from_millis(least);
        Self::new(Unit::Milliseconds, least, Duration::from_millis(most))
    }

    const fn new(unit: Unit, least: Duration, most: Duration) -> Self {
        Self {
            unit,
            least,
            most,
            least_plausible: least,
            most_plausible: most,
        }
    }

    /// A longer duration without a unit was probably meant in milliseconds.
    pub const fn plausible_up_to_seconds(mut self, seconds: u64) -> Self {
        self.most_plausible = Duration::from_secs(seconds);
        self
    }

    /// A shorter duration without a unit was probably meant in seconds.
    pub const fn plausible_from_milliseconds(mut self, milliseconds: u64) -> Self {
        self.least_plausible = Duration::from_millis(milliseconds);
        self
    }

    /// What a number without a unit counts.
    pub const fn unit(&self) -> Unit {
        self.unit
    }

    /// Parses a duration within the limits.
    pub fn parse(&self, text: &str) -> Result<Duration, String> {
        let duration = self.unit.parse(text)?;
        if (self.least..=self.most).contains(&duration) {
            return Ok(duration);
        }
        Err(format!(
            "give a duration from {} to {}; a number without a unit counts {}",
            with_unit(self.least),
            with_unit(self.most),
            self.unit.name()
        ))
    }

    /// If this is a number that was probably meant in another unit, says what it means instead.
    pub fn doubt(&self, text: &str) -> Option<String> {
        let has_unit = text.parse::<f64>().is_err();
        let duration = self.parse(text).ok()?;
        let is_plausible = (self.least_plausible..=self.most_plausible).contains(&duration);
        if has_unit || is_plausible || duration.is_zero() {
            return None;
        }
        let (other_name, other_suffix) = match self.unit {
            Unit::Seconds => (Unit::Milliseconds.name(), "ms"),
            Unit::Milliseconds => (Unit::Seconds.name(), "s"),
        };
        let meaning = with_unit(duration);
        Some(format!(
            "a number without a unit counts {}, so this is {meaning}; write {text}{other_suffix} \
             if you mean {other_name}, and otherwise {meaning}",
            self.unit.name()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_overrides_the_meaning_of_a_bare_number() {
        for unit in [Unit::Seconds, Unit::Milliseconds] {
            for (text, milliseconds) in [
                ("500ms", 500),
                ("1.5s", 1_500),
                ("2m", 120_000),
                ("2 min", 120_000),
                ("1h30m", 5_400_000),
                ("1d", 86_400_000),
            ] {
                assert_eq!(unit.parse(text), Ok(Duration::from_millis(milliseconds)));
            }
            for wrong in ["", "-1", "-5s", "NaN", "inf", "5 parsecs", "1mo", "s"] {
                assert!(unit.parse(wrong).is_err(), "{wrong}");
            }
        }
        assert_eq!(Unit::Seconds.parse("1.5"), Ok(Duration::from_millis(1_500)));
    }

    #[test]
    fn every_number_of_milliseconds_is_written_as_it_was_read() {
        for number in (0..900_000).step_by(37) {
            let text = number.to_string();
            let duration = Unit::Milliseconds.parse(&text).unwrap();
            assert_eq!(Unit::Milliseconds.bare(duration), text);
            assert_eq!(Unit::Seconds.parse(&with_unit(duration)), Ok(duration));
        }
    }

    #[test]
    fn only_an_implausible_number_without_a_unit_is_doubted() {
        let limits = Limits::seconds(1, 86_400).plausible_up_to_seconds(900);
        let doubt = limits.doubt("30000").unwrap();
        assert!(doubt.contains("this is 8h20m; write 30000ms"), "{doubt}");
        for clear in ["900", "30000s", "8h"] {
            assert_eq!(limits.doubt(clear), None, "{clear}");
        }
        assert!(limits.parse("2d").unwrap_err().contains("from 1s to 24h"));
    }
}
