//! The flags that say how many runs there are, and what becomes of their results.

use std::path::PathBuf;

use crate::results::ci::{FailOn, ShardFlag};
use harness_base::flag::{Flag, InHunts, Optional};

harness_base::flags! {
    Results;

    /// The seed of all random choices. It is printed and stored [default: a new seed].
    SEED: Optional<u64> = Flag::parsed("seed", "N")
        .brief("The seed of all random choices")
        .of_invocation()
        .in_hunts(InHunts::CommandLine);

    /// Number of runs, with consecutive seeds starting at --seed.
    SEEDS: Flag<u64> = Flag::number("seeds", "N", 1, 100_000_000)
        .default("1")
        .brief("Number of runs, with consecutive seeds")
        .of_invocation();

    /// The most simulations or clusters at once. Fewer run if the machine's cores or memory do not
    /// carry so many [default: as many as it carries; one for an application].
    JOBS: Optional<usize> = Flag::number("jobs", "N", 1, 4_096)
        .of_invocation()
        .in_hunts(InHunts::Anywhere);

    /// Stop at the first alarm during the run: heal the faults, check the history, report, and exit
    /// with 1.
    FAIL_FAST: Flag<bool> = Flag::switch("fail-fast")
        .recorded_apart()
        .brief("Stop at the first alarm");

    /// Print one JSON object on standard output, or one object for each of several runs.
    JSON: Flag<bool> = Flag::switch("json")
        .brief("Print JSON on standard output")
        .of_invocation()
        .in_hunts(InHunts::Anywhere);

    /// The folder for results. Each run gets a subfolder, and `latest` points to the newest.
    OUT: Flag<PathBuf> = Flag::path("out", "DIR")
        .default("results")
        .brief("The folder for results")
        .of_invocation()
        .in_hunts(InHunts::Anywhere);

    /// Continue with the remaining seeds after a run has failed.
    KEEP_GOING: Flag<bool> = Flag::switch("keep-going").of_invocation();

    /// Show the run full-screen: each partition's high watermark, unseen messages, faults and
    /// alarms. Needs a terminal on standard error.
    TUI: Flag<bool> = Flag::switch("tui").of_invocation();

    /// Which results exit with their code and so fail a CI job: verdicts (invalid,stalled) or their
    /// codes, anomalies (lost-write), excused (harmful findings that the settings or the protocol
    /// allow), suspicion (such as an exception in a broker's log), any, or none. Other results exit
    /// with 0.
    FAIL_ON: Optional<FailOn> =
        Flag::text("fail-on", "LIST", str::parse).of_invocation().in_hunts(InHunts::CommandLine);

    /// A TOML file of findings that are known, and do not fail the job.
    ACCEPTED: Optional<PathBuf> =
        Flag::path("accepted", "FILE").of_invocation().in_hunts(InHunts::Anywhere);

    /// Run the K-th of every N seeds of --seeds, counted from 1 (3/16). `auto` takes K and N from
    /// the build server, and `auto/16` takes only K, as from an indexed Kubernetes job. Needs
    /// --seed.
    SHARD: Optional<ShardFlag> =
        Flag::text("shard", "K/N", str::parse).of_invocation().in_hunts(InHunts::CommandLine);
}
