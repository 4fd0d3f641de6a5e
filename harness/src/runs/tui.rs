//! `--tui`: a live full-screen view of the run. It only reads existing counters, sends no requests,
//! and draws on its own thread, so it does not affect the history.
//!
//! Output to standard error is shown in the view, and written out when the terminal is restored.

use std::io::{self, Write as _};
use std::sync::Mutex;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use crossterm::event::{self, Event, KeyCode, KeyEventKind, KeyModifiers};
use crossterm::style::{Color, ContentStyle, PrintStyledContent, StyledContent, Stylize as _};
use crossterm::terminal::{self, EnterAlternateScreen, LeaveAlternateScreen};
use crossterm::{cursor, execute, queue};
use nix::sys::signal::{Signal, raise};
use tokio::sync::watch;

use harness_base::threads::lock;
use harness_base::{interrupt, output};

const DRAW_EVERY: Duration = Duration::from_millis(200);
/// Maximum lines of standard error that are buffered until the terminal is restored.
const KEPT_MAX: usize = 10_000;

/// The last known state of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionLine {
    pub partition: i32,
    pub leader: Option<i32>,
    pub epoch: Option<i32>,
    /// One past the highest acknowledged offset.
    pub acknowledged: i64,
    /// The high watermark that the leader last reported.
    pub watermark: Option<i64>,
    /// The first offset that no consumer of the main phase has read.
    pub read: i64,
}

impl PartitionLine {
    /// Number of acknowledged offsets not yet read.
    fn unseen(&self) -> i64 {
        (self.acknowledged - self.read).max(0)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultLine {
    /// Whether the fault is active rather than upcoming.
    pub now: bool,
    pub words: String,
}

/// The contents of one frame.
#[derive(Clone, Debug, Default)]
pub struct View {
    pub title: String,
    /// Time since the run began.
    pub seconds: f64,
    pub phase: String,
    /// The share of the run that is over.
    pub done: f64,
    pub counts: Vec<(&'static str, u64)>,
    pub partitions: Vec<PartitionLine>,
    pub faults: Vec<FaultLine>,
    /// Faults that have ended, and the total.
    pub over: (usize, usize),
    /// Captured standard error.
    pub lines: Vec<String>,
    /// Those of its lines that are alarms.
    pub alarms: Vec<String>,
}

/// The screen while the view is shown. An interrupted harness restores it from another thread.
static SCREEN: Mutex<Option<Screen>> = Mutex::new(None);

/// Shows the view, blocking until `stop` is true. Always restores the terminal.
pub fn show(current: impl Fn() -> View, stop: &watch::Receiver<bool>) -> io::Result<()> {
    struct Restore;
    impl Drop for Restore {
        fn drop(&mut self) {
            restore_terminal();
        }
    }

    interrupt::restore_terminal_with(restore_terminal);
    let _restore = Restore;
    lock(&SCREEN).replace(Screen::take(output::divert())?);
    while !*stop.borrow() {
        await_key()?;
        let mut view = current();
        let mut screen = lock(&SCREEN);
        let Some(screen) = screen.as_mut() else {
            break;
        };
        screen.collect_output();
        view.lines.clone_from(&screen.kept);
        screen.draw(&view)?;
    }
    Ok(())
}

fn restore_terminal() {
    // This comes first, because the lock is held while a write to the terminal blocks.
    let _ = terminal::disable_raw_mode();
    *lock(&SCREEN) = None;
}

/// Waits up to one frame for a key.
fn await_key() -> io::Result<()> {
    if event::poll(DRAW_EVERY)?
        && let Event::Key(key) = event::read()?
        && key.kind == KeyEventKind::Press
    {
        let control = key.modifiers.contains(KeyModifiers::CONTROL);
        if key.code == KeyCode::Char('q') || control && key.code == KeyCode::Char('c') {
            // Raw mode suppresses SIGINT, so raise it to get the usual Ctrl-C handling.
            raise(Signal::SIGINT)?;
        }
    }
    Ok(())
}

/// Owns the terminal's alternate screen, and leaves it on drop.
struct Screen {
    /// The terminal's size, and the rows on it.
    shown: ((u16, u16), Vec<Row>),
    said: Receiver<String>,
    kept: Vec<String>,
}

impl Screen {
    fn take(said: Receiver<String>) -> io::Result<Self> {
        terminal::enable_raw_mode()?;
        // From here on, every error must restore the terminal.
        let screen = Self {
            shown: Default::default(),
            said,
            kept: Vec::new(),
        };
        // A row with wide characters must not spill into the next.
        execute!(
            io::stderr(),
            EnterAlternateScreen,
            terminal::DisableLineWrap,
            cursor::Hide
        )?;
        Ok(screen)
    }

    /// Writes the rows that have changed.
    fn draw(&mut self, view: &View) -> io::Result<()> {
        let size = terminal::size()?;
        let (rows, mut bytes) = (rows(view, size.0.into(), size.1.into()), Vec::new());
        for (at, row) in (0..).zip(&rows) {
            if size != self.shown.0 || self.shown.1.get(usize::from(at)) != Some(row) {
                queue!(bytes, cursor::MoveTo(0, at))?;
                for span in row {
                    queue!(bytes, PrintStyledContent(span.clone()))?;
                }
            }
        }
        self.shown = (size, rows);
        io::stderr().write_all(&bytes)
    }

    fn collect_output(&mut self) {
        self.kept.extend(self.said.try_iter());
        let surplus = self.kept.len().saturating_sub(KEPT_MAX);
        self.kept.drain(..surplus);
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // Nothing can be done about errors here.
        let _ = execute!(
            io::stderr(),
            terminal::EnableLineWrap,
            LeaveAlternateScreen,
            cursor::Show
        );
        output::undivert();
        self.kept.extend(self.said.try_iter());
        for line in &self.kept {
            to_stderr!("{line}");
        }
    }
}

type Row = Vec<StyledContent<String>>;

/// The rows of a terminal of this size. The partitions get the room that the rest leaves.
fn rows(view: &View, width: usize, height: usize) -> Vec<Row> {
    let inner = width.saturating_sub(2);
    let time = format!(" {:.1} s  {} ", view.seconds, view.phase);
    let mut rows = boxed(&view.title, vec![gauge(view, inner)], 1, inner, &time);

    let room_of_faults = view.faults.len().clamp(1, 4);
    let room = height.saturating_sub(room_of_faults + 11);
    let room = room.min(view.partitions.len());
    let (title, table) = partitions(view, room);
    rows.extend(boxed(&title, table, room + 1, inner, ""));

    let title = format!("faults: {} of {} done", view.over.0, view.over.1);
    rows.extend(boxed(&title, faults(view), room_of_faults, inner, ""));

    let room = height.saturating_sub(rows.len() + 2);
    let (title, lines) = captured(view, room);
    rows.extend(boxed(&title, lines, room, inner, ""));
    rows.truncate(height);
    rows
}

/// A border around `height` rows of `width` columns.
fn boxed(title: &str, mut body: Vec<Row>, height: usize, width: usize, footer: &str) -> Vec<Row> {
    body.resize(height, Row::new());
    let sides = body.into_iter().map(|row| {
        let (mut cut, mut left) = (vec!["│".to_owned().stylize()], width);
        for span in row {
            let visible = span.content().chars().filter(|it| !it.is_control());
            let text: String = visible.take(left).collect();
            left -= text.chars().count();
            cut.push(span.style().apply(text));
        }
        cut.push(format!("{:left$}│", "").stylize());
        cut
    });
    let top = format!("┌{:─<width$.width$}┐", format!(" {title} "));
    let bottom = format!("└{footer:─>width$.width$}┘");
    let rows = [vec![top.stylize()]].into_iter().chain(sides);
    rows.chain([vec![bottom.stylize()]]).collect()
}

/// Applies colour only if enabled. The text always carries the same information.
fn ink(colour: Color, text: String) -> StyledContent<String> {
    let mut style = ContentStyle::new().bold();
    style.foreground_color = output::colours().then_some(colour);
    style.apply(text)
}

/// The counts, on a bar that shows how much of the run is over.
fn gauge(view: &View, width: usize) -> Row {
    let counts = view.counts.iter();
    let label = Vec::from_iter(counts.map(|(name, count)| format!("{name} {count}"))).join(", ");
    let label = format!("{label:^width$}");
    let done = (view.done.clamp(0.0, 1.0) * width as f64).round() as usize;
    vec![
        ink(Color::DarkBlue, label.chars().take(done).collect()).reverse(),
        ink(Color::DarkBlue, label.chars().skip(done).collect()),
    ]
}

/// A title, and a table of at most `room` partitions.
fn partitions(view: &View, room: usize) -> (String, Vec<Row>) {
    let mut shown: Vec<&PartitionLine> = view.partitions.iter().collect();
    let (all, mut title) = (shown.len(), "partitions".to_owned());
    if all > room {
        shown.sort_by_key(|line| (std::cmp::Reverse(line.unseen()), line.partition));
        shown.truncate(room);
        title = format!("{room} of {all} partitions, most unseen messages first");
    }
    let or_dash = |known: Option<String>| known.unwrap_or_else(|| "-".to_owned());
    let rows = shown.iter().map(|line| {
        let cells = format!(
            "{:<9} {:<10} {:<12} {:<12} {:<14} {:<9} ",
            line.partition,
            or_dash(line.leader.map(|leader| format!("broker {leader}"))),
            or_dash(line.epoch.map(|epoch| epoch.to_string())),
            line.acknowledged,
            or_dash(line.watermark.map(|watermark| watermark.to_string())),
            line.read,
        );
        let unseen = match line.unseen() {
            0 => "0".to_owned().stylize(),
            unseen => ink(Color::DarkYellow, unseen.to_string()),
        };
        vec![cells.stylize(), unseen]
    });
    let head = "partition leader     leader epoch acknowledged high watermark read      unseen";
    let head = vec![head.to_owned().bold()];
    (title, [head].into_iter().chain(rows).collect())
}

fn faults(view: &View) -> Vec<Row> {
    if view.faults.is_empty() {
        return vec![vec!["none".to_owned().stylize()]];
    }
    let row = |fault: &FaultLine| {
        if fault.now {
            vec![ink(Color::DarkRed, format!("now   {}", fault.words))]
        } else {
            vec![format!("next  {}", fault.words).stylize()]
        }
    };
    view.faults.iter().map(row).collect()
}

/// A title, and at most `room` lines: alarms first, then the newest other output.
fn captured(view: &View, room: usize) -> (String, Vec<Row>) {
    let is_alarm = |line: &&String| view.alarms.contains(line);
    let (alarms, others): (Vec<_>, Vec<_>) = view.lines.iter().partition(is_alarm);
    let shown = alarms.len().min(room.saturating_sub(1).max(1));
    let newest = &others[others.len().saturating_sub(room.saturating_sub(shown))..];
    let lines = alarms[..shown]
        .iter()
        .map(|&line| vec![ink(Color::DarkRed, line.clone())]);
    let lines = lines.chain(newest.iter().map(|&line| vec![line.clone().stylize()]));
    let count = match alarms.len() {
        0 => "no alarm".to_owned(),
        1 => "1 ALARM".to_owned(),
        n => format!("{n} ALARMS"),
    };
    (format!("{count}; q: stop, heal, check"), lines.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drawn(view: &View, width: usize, height: usize) -> String {
        let text = |row: &Row| String::from_iter(row.iter().map(|span| span.content().as_str()));
        let lines = Vec::from_iter(rows(view, width, height).iter().map(text));
        assert_eq!(lines.len(), height);
        assert!(lines.iter().all(|it| it.chars().count() == width.max(2)));
        lines.join("\n")
    }

    fn view(partitions: i32) -> View {
        let line = |partition| PartitionLine {
            partition,
            leader: Some(1 + partition % 3),
            epoch: Some(2),
            acknowledged: 7500 + i64::from(partition),
            watermark: Some(7500),
            read: 7500,
        };
        View {
            title: "seed 42, docker".to_owned(),
            seconds: 12.34,
            phase: "main".to_owned(),
            done: 0.3,
            counts: vec![("acknowledged", 45_210), ("unseen", 110)],
            partitions: (0..partitions).map(line).collect(),
            faults: vec![FaultLine {
                now: true,
                words: "fault 3 (network partition) on broker 1".to_owned(),
            }],
            over: (2, 5),
            alarms: vec!["[ 11.0 s] ALARM lost-write: x".to_owned()],
            lines: vec![
                "runtime docker".to_owned(),
                "[ 11.0 s] ALARM lost-write: x".to_owned(),
            ],
        }
    }

    #[test]
    fn a_terminal_of_eighty_by_twenty_four_holds_everything() {
        let picture = drawn(&view(6), 80, 24);
        for part in [
            "seed 42, docker",
            "12.3 s  main",
            "acknowledged 45210, unseen 110",
            "high watermark",
            "broker 3   2            7505         7500           7500      5",
            "faults: 2 of 5 done",
            "now   fault 3 (network partition) on broker 1",
            "1 ALARM",
            "ALARM lost-write: x",
            "runtime docker",
        ] {
            assert!(picture.contains(part), "no {part:?} in\n{picture}");
        }
    }

    #[test]
    fn of_many_partitions_those_are_shown_that_consumers_are_behind_in() {
        let picture = drawn(&view(500), 80, 24);
        assert!(
            picture.contains("of 500 partitions, most unseen messages first"),
            "{picture}"
        );
        assert!(picture.contains("499"), "{picture}");
        assert!(picture.contains("ALARM lost-write"), "{picture}");
    }

    #[test]
    fn a_tiny_terminal_is_no_reason_to_panic() {
        for (width, height) in [(1, 1), (10, 3), (20, 8), (200, 5)] {
            drawn(&view(12), width, height);
        }
    }
}
