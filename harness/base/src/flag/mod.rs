//! The one definition of a setting of a run: its flag, what it needs of the cluster, how a hunt
//! draws it, and how shrinking removes it.
//!
//! [`flags!`](crate::flags) declares it beside the code that reads it, and the list in
//! `harness/options/src/flags.rs` registers it. The help, configuration files, environment
//! variables, `replay`, the history, hunts and shrinking follow from that.

mod draw;
mod recorded;
mod settings;

use std::fmt::Display;
use std::marker::PhantomData;
use std::ops::Deref;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::OnceLock;
use std::time::Duration;

use checker_base::duration::{Limits, Unit};
use clap::builder::{EnumValueParser, RangedI64ValueParser, ValueParser};
use clap::{Arg, ArgAction, ValueEnum};

use crate::rng::Rng;
pub use draw::{Draw, Need, Speed, Theme, Timer};
pub use settings::{Arity, Setting, Settings};

/// Declares flags under a heading of the help. The doc comment of each is its help text.
#[macro_export]
macro_rules! flags {
    ($section:ident; $($(#[doc = $doc:literal])+ $name:ident: $type:ty = $flag:expr;)+) => {$(
        $(#[doc = $doc])+
        pub static $name: $type =
            $flag.documented($crate::flag::Section::$section, concat!($($doc),+));
    )+};
}

/// A flag whose values are of type `T`, and which is read as an `R`. With `R = T` it has a default.
pub struct Flag<T, R = T> {
    definition: Definition,
    parse: fn(&str) -> Result<T, String>,
    show: Option<fn(&T) -> String>,
    parser: fn(&Self) -> ValueParser,
    parsed_default: OnceLock<Option<T>>,
    read: PhantomData<fn() -> R>,
}

/// The name of the value of each flag that runs a user's program.
pub const COMMAND: &str = "COMMAND";

/// A flag that has no default, or one that depends on other flags.
pub type Optional<T> = Flag<T, Option<T>>;
/// A flag that may be given several times.
pub type Repeated<T> = Flag<T, Vec<T>>;
/// Every flag of a run, in the order in which they are drawn.
pub type Registry = &'static [&'static dyn AnyFlag];

/// The part of a [`Flag`] that does not depend on its type. Its methods explain the fields.
#[derive(Clone, Copy)]
pub struct Definition {
    /// The name, without dashes in front.
    pub name: &'static str,
    pub section: Section,
    pub brief: Option<&'static str>,
    pub scope: Scope,
    pub in_hunts: InHunts,
    pub needs: &'static [Need],
    pub draw: Option<fn(&mut Draw<'_>, &mut Rng)>,
    /// The values that a hunt draws, for its help; `None` if it draws none.
    pub drawn_range: Option<&'static str>,
    pub is_per_cluster: bool,
    pub stream: u32,
    pub shrink: Shrink,
    help: &'static str,
    value_name: &'static str,
    syntax: Syntax,
    default: Option<&'static str>,
    is_repeated: bool,
    is_recorded_as_text: bool,
    is_recorded_apart: bool,
    customize: fn(Arg) -> Arg,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Syntax {
    Switch,
    /// With its least and its greatest value.
    Number(i64, i64),
    Duration(Limits),
    Text,
}

/// A heading of the help.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Section {
    Faults,
    Workload,
    Application,
    Cluster,
    Results,
    External,
    /// Other runtimes refuse these flags.
    Simulation,
}

/// What a flag is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// What happens in a run. It can be part of a plan.
    Run,
    /// Which cluster is tested, and how it is reached.
    Cluster,
    /// This invocation only, so a repetition of the run leaves it out.
    Invocation,
}

/// Where a user can set a flag for `hunt`, which then does not draw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InHunts {
    /// A hunt refuses it.
    Nowhere,
    /// Its value in a file or the environment is meant for single runs.
    CommandLine,
    /// It limits faults or load, so a hunt on an external cluster also takes it from files and the
    /// environment.
    AnywhereIfExternal,
    /// Also in files and the environment.
    Anywhere,
}

/// How shrinking simplifies a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shrink {
    /// It goes back to its default.
    Remove,
    /// It gets this value, which is simpler than the default.
    To(&'static str),
    /// It gets this value when the run is shortened, which it would otherwise prolong.
    WithTime(&'static str),
    /// It stays: with its default, a run would be much longer, do more to the cluster, or fail for
    /// another reason.
    Keep,
}

impl Flag<bool> {
    /// A flag without a value, off by default.
    pub const fn switch(name: &'static str) -> Self {
        let mut flag = Self::parsed(name, "").default("false");
        flag.definition.syntax = Syntax::Switch;
        flag
    }
}

impl<R: Arity<Duration>> Flag<Duration, R> {
    /// A duration with a unit, or a number of the unit that `limits` name.
    pub const fn duration(name: &'static str, limits: Limits) -> Self {
        let mut flag = match limits.unit() {
            Unit::Milliseconds => {
                Self::text(name, "DURATION", |text| Unit::Milliseconds.parse(text))
                    .shown(|duration| Unit::Milliseconds.bare(*duration))
            }
            _ => Self::text(name, "DURATION", |text| Unit::Seconds.parse(text))
                .shown(|duration| Unit::Seconds.bare(*duration)),
        };
        flag.definition.syntax = Syntax::Duration(limits);
        flag.parser = |flag| match flag.syntax {
            Syntax::Duration(limits) => ValueParser::new(move |text: &str| limits.parse(text)),
            _ => flag.parse.into(),
        };
        flag
    }

    /// Histories have always had its number as a string.
    pub const fn recorded_as_text(mut self) -> Self {
        self.definition.is_recorded_as_text = true;
        self
    }
}

impl<R: Arity<PathBuf>> Flag<PathBuf, R> {
    pub const fn path(name: &'static str, value_name: &'static str) -> Self {
        let mut flag = Self::text(name, value_name, |text| Ok(text.into()));
        flag.parser = |_| ValueParser::path_buf();
        flag.shown(|path| path.display().to_string())
    }
}

impl<T: Clone + Send + Sync + 'static, R: Arity<T>> Flag<T, R> {
    /// A flag with its own parser, whose error says what is wrong and how to fix it.
    pub const fn text(
        name: &'static str,
        value_name: &'static str,
        parse: fn(&str) -> Result<T, String>,
    ) -> Self {
        let definition = Definition {
            name,
            section: Section::Workload,
            brief: None,
            scope: Scope::Run,
            in_hunts: InHunts::Nowhere,
            needs: &[],
            draw: None,
            drawn_range: None,
            is_per_cluster: false,
            stream: 0,
            shrink: Shrink::Remove,
            help: "",
            value_name,
            syntax: Syntax::Text,
            default: None,
            is_repeated: R::IS_REPEATED,
            is_recorded_as_text: false,
            is_recorded_apart: false,
            customize: |arg| arg,
        };
        Self {
            definition,
            parse,
            show: None,
            parser: |flag| flag.parse.into(),
            parsed_default: OnceLock::new(),
            read: PhantomData,
        }
    }

    /// A flag whose type parses and prints itself.
    pub const fn parsed(name: &'static str, value_name: &'static str) -> Self
    where
        T: FromStr<Err: Display> + Display,
    {
        let parse = |text: &str| text.parse().map_err(|error: T::Err| error.to_string());
        Self::text(name, value_name, parse).shown(T::to_string)
    }

    /// A whole number from `least` to `most`.
    pub const fn number(name: &'static str, value_name: &'static str, least: i64, most: i64) -> Self
    where
        T: FromStr<Err: Display> + Display + TryFrom<i64, Error: std::error::Error + Send + Sync>,
    {
        let mut flag = Self::parsed(name, value_name);
        flag.definition.syntax = Syntax::Number(least, most);
        flag.parser = |flag| match flag.syntax {
            Syntax::Number(least, most) => RangedI64ValueParser::<T>::from(least..=most).into(),
            _ => flag.parse.into(),
        };
        flag
    }

    /// One of the variants of an enum.
    pub const fn choice(name: &'static str, value_name: &'static str) -> Self
    where
        T: ValueEnum,
    {
        let mut flag = Self::text(name, value_name, |text| T::from_str(text, false));
        flag.parser = |_| EnumValueParser::<T>::new().into();
        flag.shown(|it| String::from_iter(it.to_possible_value().iter().map(|it| it.get_name())))
    }

    /// How a value is written on a command line. A flag that is drawn needs this.
    pub const fn shown(mut self, show: fn(&T) -> String) -> Self {
        self.show = Some(show);
        self
    }

    pub const fn default(mut self, text: &'static str) -> Self {
        self.definition.default = Some(text);
        self
    }

    /// Makes it one of the common flags, which `-h` shows with this text.
    pub const fn brief(mut self, text: &'static str) -> Self {
        self.definition.brief = Some(text);
        self
    }

    /// Anything else that clap must know, such as conflicts with other flags.
    pub const fn customized(mut self, customize: fn(Arg) -> Arg) -> Self {
        self.definition.customize = customize;
        self
    }

    /// Gives it [`Scope::Cluster`]. A hunt needs all such flags.
    pub const fn of_cluster(mut self) -> Self {
        self.definition.scope = Scope::Cluster;
        self.in_hunts(InHunts::Anywhere)
    }

    /// Gives it [`Scope::Invocation`].
    pub const fn of_invocation(mut self) -> Self {
        self.definition.scope = Scope::Invocation;
        self
    }

    /// A history has it in a field of its own, or not at all, instead of under its name.
    pub const fn recorded_apart(mut self) -> Self {
        self.definition.is_recorded_apart = true;
        self
    }

    pub const fn in_hunts(mut self, place: InHunts) -> Self {
        self.definition.in_hunts = place;
        self
    }

    /// What a cluster must have for a hunt to draw it.
    pub const fn needs(mut self, needs: &'static [Need]) -> Self {
        self.definition.needs = needs;
        self
    }

    /// How a hunt draws it for each run, unless the user gives it. The function sees the flags
    /// before it in the list. `range` tells users what it draws, such as `1 to 9` or `all, 1 or 0`.
    pub const fn drawn(mut self, range: &'static str, draw: fn(&mut Draw<'_>, &mut Rng)) -> Self {
        self.definition.draw = Some(draw);
        self.drawn_elsewhere(range)
    }

    /// Like [`Flag::drawn`], for a setting that needs a cluster of its own. Consecutive seeds share
    /// it.
    pub const fn drawn_per_cluster(
        mut self,
        range: &'static str,
        draw: fn(&mut Draw<'_>, &mut Rng),
    ) -> Self {
        self.definition.is_per_cluster = true;
        self.drawn(range, draw).in_stream(1)
    }

    /// A hunt draws it together with another flag, or with the faults.
    pub const fn drawn_elsewhere(mut self, range: &'static str) -> Self {
        self.definition.drawn_range = Some(range);
        if matches!(self.definition.in_hunts, InHunts::Nowhere) {
            self.definition.in_hunts = InHunts::CommandLine;
        }
        self
    }

    /// The random numbers that it is drawn from. With a number that no other flag has, it leaves
    /// the rest of each seed's plan as it is.
    pub const fn in_stream(mut self, number: u32) -> Self {
        self.definition.stream = number;
        self
    }

    pub const fn shrunk(mut self, how: Shrink) -> Self {
        self.definition.shrink = how;
        self
    }

    pub const fn documented(mut self, section: Section, help: &'static str) -> Self {
        (self.definition.section, self.definition.help) = (section, help);
        self
    }

    fn default_value(&self) -> Option<&T> {
        let parse = |text| (self.parse)(text).expect("the default of a flag is a valid value");
        let default = self.parsed_default.get_or_init(|| self.default.map(parse));
        default.as_ref()
    }
}

impl<T, R> Deref for Flag<T, R> {
    type Target = Definition;

    fn deref(&self) -> &Definition {
        &self.definition
    }
}

impl Definition {
    /// Its default as on a command line, unless that depends on other flags.
    pub fn default_text(&self) -> Option<&'static str> {
        self.default
    }

    pub fn is_switch(&self) -> bool {
        self.syntax == Syntax::Switch
    }

    /// Whether its value is the command line of a user's program.
    pub fn is_command(&self) -> bool {
        self.value_name == COMMAND
    }

    /// The durations that it takes, if it takes one.
    pub fn duration_limits(&self) -> Option<Limits> {
        match self.syntax {
            Syntax::Duration(limits) => Some(limits),
            _ => None,
        }
    }

    /// A help text for it, which says what a bare number counts if it takes a duration.
    pub fn help_with_unit(&self, help: &str) -> String {
        match self.duration_limits() {
            Some(limits) => limits.unit().explained_in(help),
            None => help.to_owned(),
        }
    }

    /// A value in the one spelling that histories have: a duration is a number without a unit.
    pub fn canonical(&self, text: &str) -> String {
        let unit = self.duration_limits().map(|limits| limits.unit());
        let bare = unit.and_then(|unit| Some(unit.bare(unit.parse(text).ok()?)));
        bare.unwrap_or_else(|| text.to_owned())
    }
}

/// A [`Flag`] of any type.
pub trait AnyFlag: Deref<Target = Definition> + Sync {
    /// Its declaration for clap.
    fn arg(&self) -> Arg;

    /// Parses one value.
    fn setting(&'static self, text: &str) -> Result<Setting, String>;
}

impl<T: Clone + Send + Sync + 'static, R: Arity<T>> AnyFlag for Flag<T, R> {
    fn arg(&self) -> Arg {
        let help = self.help.trim();
        let help = help.strip_suffix('.').unwrap_or(help);
        let help = self.help_with_unit(help);
        let arg = Arg::new(self.name).long(self.name).help(help);
        if self.is_switch() {
            return (self.customize)(arg.action(ArgAction::SetTrue));
        }
        let action = if self.is_repeated {
            ArgAction::Append
        } else {
            ArgAction::Set
        };
        let arg = arg.action(action).value_name(self.value_name);
        let arg = arg.value_parser((self.parser)(self));
        (self.customize)(arg.default_values(self.default))
    }

    fn setting(&'static self, text: &str) -> Result<Setting, String> {
        if let Some(limits) = self.duration_limits() {
            limits.parse(text)?;
        }
        Ok(Setting::new(self, text.to_owned(), (self.parse)(text)?))
    }
}
