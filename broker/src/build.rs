//! The build's identity, which `broker --version` prints. Every program that contains the broker
//! embeds it as a string, so a binary can be identified without running it.

macro_rules! built {
    ($how:literal) => {
        concat!(
            "built from sources ",
            env!("BROKER_SOURCES"),
            ", ",
            $how,
            " switches of seeded bugs"
        )
    };
}

/// The identity of a build of these sources with seeded bugs.
pub const WITH_SEEDED_BUGS: &str = built!("with");
/// The identity of a build of these sources without seeded bugs.
pub const WITHOUT_SEEDED_BUGS: &str = built!("without");

/// The version and the build's identity.
pub const VERSION: &str = if cfg!(feature = "seeded-bugs") {
    concat!(env!("CARGO_PKG_VERSION"), "\n", built!("with"))
} else {
    concat!(env!("CARGO_PKG_VERSION"), "\n", built!("without"))
};
/// The identity of this build.
pub const THIS: &str = if cfg!(feature = "seeded-bugs") {
    WITH_SEEDED_BUGS
} else {
    WITHOUT_SEEDED_BUGS
};
