//! The runtimes, with the nemesis's frozen fault kinds.

pub mod driver;

pub use harness_cluster::runtime::{
    ClusterSpec, Healed, KAFKA_IMAGE, NoCluster, Program, Runtime, RuntimeChoice, RuntimeError,
    RuntimeKind, RuntimeName, Selected, Untouched, enter, heal, missing_programs, select,
    startup_failure, up, up_target,
};

pub mod disks {
    pub use harness_cluster::runtime::disks::{Disk, possible, possible_on, unmount_below};
}

pub mod docker {
    pub use harness_cluster::runtime::docker::{
        ComposeDriver, Containers, answers, broker_image, heal, probe_engine, up,
    };

    pub mod clocks {
        pub use harness_cluster::runtime::docker::clocks::{
            Clocks, environment, examine, possible, read, refused,
        };
    }
}

pub mod doctor {
    pub use harness_cluster::runtime::doctor::{Finding, Health, examine};
}

pub mod local {
    pub use harness_cluster::runtime::local::{Local, Loopback, allowed, end_processes, up};

    pub mod ledger {
        pub use harness_cluster::runtime::local::ledger::{
            Noted, ProcessId, beside, end_all, note,
        };
    }
}

pub mod namespaces {
    pub use harness_cluster::runtime::namespaces::{
        Bridge, Namespaces, allowed, enter, inside, reentry, up, why,
    };
}

pub mod sim {
    pub use harness_cluster::runtime::sim::{Ambush, Crash, Ended, SimCluster, address_of};
}

pub async fn select_for(
    choice: RuntimeChoice,
    faults: &[nemesis::FaultKind],
) -> Result<Selected, RuntimeError> {
    harness_cluster::runtime::select_for(choice, &super::current(faults)).await
}
