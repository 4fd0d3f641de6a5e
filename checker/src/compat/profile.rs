//! Profiles: which anomalies a configuration allows, and why.

use std::borrow::Cow;
use std::sync::LazyLock;

use checker_analysis::profile::{self as product, Applied};
pub use checker_analysis::profile::{PROTOCOL, before_kip_890};
use checker_base::CheckError;
use checker_history::{Acks, History};

pub use super::definition::Allowed;
use super::findings::{About, Judge};
use super::kind::Kind;
use super::options::Options;

/// Every profile.
pub static PROFILES: &[Profile] = &{
    let mut all = [Profile::at(0); product::PROFILES.len()];
    let mut at = 0;
    while at < all.len() {
        all[at] = Profile::at(at);
        at += 1;
    }
    all
};

/// The clauses by profile and type; `None` for types that logs cannot show.
static CLAUSES: LazyLock<Vec<Vec<Option<Clause>>>> = LazyLock::new(|| {
    let clause = |profile: &product::Profile, kind: Kind| {
        kind.definition().logs?;
        let clause = profile.clause(kind.into());
        Some(Clause {
            kind,
            // A condition that was added later excuses nothing here.
            allowed: Allowed::of(clause.allowed).unwrap_or(Allowed::Never),
            why: clause.why,
            source: clause.source,
        })
    };
    let row = |profile| Vec::from_iter(Kind::ALL.iter().map(|&kind| clause(profile, kind)));
    product::PROFILES.iter().map(row).collect()
});

/// The released form of [`product::Clause`].
#[derive(Clone, Copy, Debug)]
pub struct Clause {
    pub kind: Kind,
    pub allowed: Allowed,
    pub why: &'static str,
    pub source: &'static str,
}

/// The released form of [`product::Profile`].
#[derive(Clone, Copy, Debug)]
pub struct Profile {
    pub name: &'static str,
    pub says: &'static str,
    at: usize,
}

impl Profile {
    const fn at(at: usize) -> Profile {
        let product::Profile { name, says, .. } = product::PROFILES[at];
        Profile { name, says, at }
    }

    fn of(profile: &product::Profile) -> &'static Profile {
        let same = PROFILES.iter().find(|it| it.name == profile.name);
        same.expect("both lists have the same profiles")
    }

    pub(super) fn product(&self) -> &'static product::Profile {
        &product::PROFILES[self.at]
    }

    /// Whether the profile checks a type.
    #[must_use]
    pub fn judges(&self, kind: Kind) -> bool {
        self.product().judges(kind.into())
    }

    /// The clause for a type.
    #[must_use]
    pub fn clause(&self, kind: Kind) -> &'static Clause {
        let clause = CLAUSES[self.at][kind as usize].as_ref();
        clause.expect("profiles are asked about anomalies of logs alone")
    }

    /// The clause that a finding violates, or that allows it, with its source.
    #[must_use]
    pub fn explain(&self, kind: Kind, allowed: bool) -> String {
        self.product().explain(kind.into(), allowed)
    }

    /// The profile of that name.
    pub fn named(name: &str) -> Result<&'static Profile, CheckError> {
        product::Profile::named(name).map(Profile::of)
    }

    /// The profile that a history names, or that fits its settings.
    #[must_use]
    pub fn fitting(history: &History) -> &'static Profile {
        Profile::of(product::Profile::fitting(history))
    }
}

/// The released form of [`product::AppliedProfile`].
#[derive(Debug)]
pub struct AppliedProfile {
    pub profile: &'static Profile,
    pub acks: Acks,
    product: product::AppliedProfile,
}

#[doc(hidden)]
pub use AppliedProfile as Bench;

impl Applied for AppliedProfile {
    fn applied(&self) -> Cow<'_, product::AppliedProfile> {
        let mut applied = Cow::Borrowed(&self.product);
        // The caller may have set the public fields.
        let profile = self.profile.product();
        if (applied.profile.name, applied.acks) != (profile.name, self.acks) {
            let changed = applied.to_mut();
            (changed.profile, changed.acks) = (profile, self.acks);
        }
        applied
    }
}

impl AppliedProfile {
    /// Evaluates the profile's conditions from the history and the options.
    pub fn new(history: &History, options: &Options) -> Result<AppliedProfile, CheckError> {
        let options = options.into();
        let product = product::AppliedProfile::new(history, &options)?;
        // The caller may change the profile.
        let product = product.with_timeline(history, &options);
        Ok(AppliedProfile {
            profile: Profile::of(product.profile),
            acks: product.acks,
            product,
        })
    }

    /// Adapts the profile to a run in progress, where a leader change may be observed only later.
    #[must_use]
    pub fn while_it_runs(self) -> AppliedProfile {
        let product = self.product.while_it_runs();
        AppliedProfile { product, ..self }
    }

    /// Whether the protocol itself may abort a transaction that is then reported as committed.
    #[must_use]
    pub fn excuses_aborts(&self) -> bool {
        self.applied().excuses_aborts()
    }

    /// Whether compaction may explain findings of that type.
    #[must_use]
    pub fn may_be_compacted(&self, kind: Kind) -> bool {
        self.applied().may_be_compacted(kind.into())
    }

    /// Like [`Profile::explain`], but cites `--anomalies` if that is why the type is forbidden.
    #[must_use]
    pub fn explain(&self, kind: Kind, allowed: bool) -> String {
        self.applied().explain(kind.into(), allowed)
    }
}

impl Judge for AppliedProfile {
    fn allows(&self, kind: Kind, about: Option<About>) -> bool {
        self.allows_any(kind.into(), about.map(Into::into))
    }

    fn allows_any(
        &self,
        kind: checker_analysis::Kind,
        about: Option<checker_analysis::About>,
    ) -> bool {
        checker_analysis::Judge::allows(&*self.applied(), kind, about)
    }
}
