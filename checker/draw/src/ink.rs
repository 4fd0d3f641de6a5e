//! Colours by role, for both themes. The palette is Okabe and Ito's (2008), which is colour-blind
//! safe. The light theme darkens the colours with less than 3:1 contrast on white (orange, sky
//! blue, yellow).
//!
//! This table is the only definition of the pictures' colours: the style sheet's variables are
//! generated from it.

use std::fmt::Write as _;

/// The colour scheme.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Theme {
    /// Dark on white.
    Light,
    /// Light on black.
    Dark,
}

/// A colour, named by its role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ink {
    /// The background.
    Ground,
    /// Text.
    Text,
    /// Secondary text.
    Muted,
    /// Grid lines.
    Grid,
    /// Axes.
    Axis,
    /// An `ok` operation.
    Ok,
    /// An indeterminate operation.
    Info,
    /// A failed operation.
    Fail,
    /// Messages read.
    Read,
    /// An anomaly.
    Alarm,
    /// One of several series: partitions, brokers, followers.
    Series(usize),
    /// A kind of fault.
    Fault(FaultInk),
}

/// The kinds of fault that pictures distinguish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultInk {
    /// A network partition.
    Partition,
    /// A process is killed.
    Kill,
    /// A process is paused.
    Pause,
    /// Traffic is delayed.
    Delay,
    /// Anything else.
    Other,
}

/// The number of series colours. Further series reuse them.
pub(crate) const SERIES: usize = 8;

/// The distance between the lines of a hatch, in CSS pixels.
pub(crate) const HATCH_STEP: f64 = 7.0;

/// Name, colour on light, colour on dark.
type Row = (&'static str, u32, u32);

const SERIES_ROWS: [Row; SERIES] = [
    ("s0", 0x0072b2, 0x56b4e9),
    ("s1", 0xd55e00, 0xe69f00),
    ("s2", 0x009e73, 0x009e73),
    ("s3", 0xc0608f, 0xcc79a7),
    ("s4", 0x16191d, 0xf0e442),
    ("s5", 0xa87300, 0xd55e00),
    ("s6", 0x3a93c9, 0xe8eaed),
    ("s7", 0x857d00, 0x3f8fc4),
];

const FIXED_ROWS: [Row; 15] = [
    ("ground", 0xffffff, 0x14181d),
    ("text", 0x16191d, 0xe8eaed),
    ("muted", 0x57606d, 0xa4adb8),
    ("grid", 0xe4e7eb, 0x2b323a),
    ("axis", 0x98a1ab, 0x5c6773),
    ("ok", 0x0072b2, 0x56b4e9),
    ("info", 0xd55e00, 0xe69f00),
    ("fail", 0xb0467c, 0xcc79a7),
    ("read", 0x009e73, 0x1db489),
    ("alarm", 0xc24e00, 0xff8f3f),
    ("partition", 0xd55e00, 0xe69f00),
    ("kill", 0x16191d, 0xe8eaed),
    ("pause", 0x0072b2, 0x56b4e9),
    ("delay", 0xb0467c, 0xcc79a7),
    ("fault", 0x009e73, 0x1db489),
];

impl FaultInk {
    /// Every kind, in the order of the table.
    pub const ALL: [FaultInk; 5] = [
        FaultInk::Partition,
        FaultInk::Kill,
        FaultInk::Pause,
        FaultInk::Delay,
        FaultInk::Other,
    ];

    /// Which lines its hatch has: rising, falling, vertical, horizontal.
    pub(crate) fn hatch_lines(self) -> [bool; 4] {
        match self {
            FaultInk::Partition => [true, false, false, false],
            FaultInk::Kill => [true, true, false, false],
            FaultInk::Pause => [false, false, true, false],
            FaultInk::Delay => [false, false, false, true],
            FaultInk::Other => [false, true, false, false],
        }
    }
}

impl Ink {
    fn row(self) -> Row {
        let at = match self {
            Ink::Series(n) => return SERIES_ROWS[n % SERIES],
            Ink::Ground => 0,
            Ink::Text => 1,
            Ink::Muted => 2,
            Ink::Grid => 3,
            Ink::Axis => 4,
            Ink::Ok => 5,
            Ink::Info => 6,
            Ink::Fail => 7,
            Ink::Read => 8,
            Ink::Alarm => 9,
            Ink::Fault(FaultInk::Partition) => 10,
            Ink::Fault(FaultInk::Kill) => 11,
            Ink::Fault(FaultInk::Pause) => 12,
            Ink::Fault(FaultInk::Delay) => 13,
            Ink::Fault(FaultInk::Other) => 14,
        };
        FIXED_ROWS[at]
    }

    /// The name of its variable and class in the style sheet.
    pub fn name(self) -> &'static str {
        self.row().0
    }

    /// Red, green and blue.
    pub fn rgb(self, theme: Theme) -> (u8, u8, u8) {
        let (_, light, dark) = self.row();
        let hex = match theme {
            Theme::Light => light,
            Theme::Dark => dark,
        };
        ((hex >> 16) as u8, (hex >> 8) as u8, hex as u8)
    }
}

fn rows() -> impl Iterator<Item = &'static Row> {
    FIXED_ROWS.iter().chain(SERIES_ROWS.iter())
}

/// Declarations of the variables of one theme, for a style sheet.
pub fn variables(theme: Theme) -> String {
    rows().fold(String::new(), |mut css, (name, light, dark)| {
        let hex = match theme {
            Theme::Light => light,
            Theme::Dark => dark,
        };
        let _ = write!(css, "--{name}:#{hex:06x};");
        css
    })
}

/// The CSS classes that apply the colour variables to pictures.
pub fn classes() -> String {
    rows().fold(String::new(), |mut css, (name, ..)| {
        let _ = write!(
            css,
            ".f-{name}{{fill:var(--{name})}}.l-{name}{{stroke:var(--{name});fill:none}}"
        );
        css
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn luminance(hex: u32) -> f64 {
        let channel = |shift: u32| {
            let c = f64::from((hex >> shift) & 0xff) / 255.0;
            if c <= 0.040_45 {
                c / 12.92
            } else {
                ((c + 0.055) / 1.055).powf(2.4)
            }
        };
        0.2126 * channel(16) + 0.7152 * channel(8) + 0.0722 * channel(0)
    }

    fn contrast(a: u32, b: u32) -> f64 {
        let (a, b) = (luminance(a), luminance(b));
        (a.max(b) + 0.05) / (a.min(b) + 0.05)
    }

    #[test]
    fn every_colour_that_carries_meaning_is_seen_on_both_grounds() {
        let (_, light_ground, dark_ground) = Ink::Ground.row();
        for (name, light, dark) in rows() {
            let need = match *name {
                "ground" | "grid" | "axis" => continue,
                "text" | "muted" => 4.5,
                _ => 3.0,
            };
            assert!(contrast(*light, light_ground) >= need, "{name} on light");
            assert!(contrast(*dark, dark_ground) >= need, "{name} on dark");
        }
    }
}
