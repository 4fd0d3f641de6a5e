//! Schedules as TOML, with the nemesis's frozen faults.

use std::path::Path;

use harness_base::source::{SourceError, Text};
use nemesis::{Chain, Fault, Schedule};

use harness_options::schedules;
pub use harness_options::schedules::Limits;

#[derive(Clone, Debug)]
pub struct ScheduleFile(schedules::ScheduleFile, Vec<Fault>);

impl ScheduleFile {
    fn of(file: schedules::ScheduleFile) -> Result<Self, SourceError> {
        match file.faults().iter().map(Fault::try_from).collect() {
            Ok(faults) => Ok(Self(file, faults)),
            Err(error) => Err(file.source().error_at(0..0, error.to_string())),
        }
    }

    pub fn read(path: &Path) -> anyhow::Result<Self> {
        Ok(Self::of(schedules::ScheduleFile::read(path)?)?)
    }

    pub fn parse(name: &str, text: String) -> Result<Self, SourceError> {
        Self::of(schedules::ScheduleFile::parse(name, text)?)
    }

    #[must_use]
    pub fn chains(&self) -> &[Chain] {
        self.0.chains()
    }

    #[must_use]
    pub fn source(&self) -> Text<'_> {
        self.0.source()
    }

    #[must_use]
    pub fn faults(&self) -> Vec<Fault> {
        self.1.clone()
    }

    pub fn check(&self, limits: &Limits) -> Result<(), SourceError> {
        self.0.check(limits)
    }
}

#[must_use]
pub fn to_toml(schedule: &Schedule, settings: &[(String, toml::Value)]) -> String {
    schedules::to_toml(&schedule.into(), &[], settings)
}
