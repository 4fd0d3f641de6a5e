//! Every kind of note and warning of the harness, and what follows from it. `harness list notes`
//! prints this table. A kind from which nothing follows must say why that is safe.

use checker_history::note::Consequence;
use clap::ValueEnum;

macro_rules! kinds {
    ($($consequence:ident { $($(#[$about:meta])* $kind:ident,)* })*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
        pub enum Kind {
            $($($(#[$about])* $kind,)*)*
        }

        impl Kind {
            pub const fn consequence(self) -> Consequence {
                match self {
                    $($(Self::$kind => Consequence::$consequence,)*)*
                }
            }
        }
    };
}

impl Kind {
    pub fn name(self) -> String {
        let value = self.to_possible_value().expect("no kind is skipped");
        value.get_name().to_owned()
    }
}

kinds! {
    Refusal {
        /// A secret would stay on a command line, which every user of the machine can read.
        SecretInProcessList,
        /// A flag on the command line has nothing to act on, so its test would not happen.
        FlagWithoutEffect,
        /// A hunt could never draw a fault or an ambush that the command line names.
        NeverDrawn,
        /// The user's data would not survive a kill, a restart or a write, or that is unknown.
        DataAtRisk,
        /// A copied configuration names a bucket, an endpoint or a database outside the test.
        OutsideStorage,
        /// The runtime that the harness would choose cuts an application off from localhost.
        ApplicationCutOff,
    }

    Vacuous {
        /// The cluster could not carry a workload that was asked for.
        WorkloadLeftOut,
        /// A limit that was asked for applied to no fault.
        LimitNotApplied,
        /// The topic does not have a setting that was asked for.
        TopicSettingNotApplied,
        /// A comparison of replicas was asked for, and did not read them all.
        ReplicasNotCompared,
        /// An upgrade did not reach every broker, or nothing shows that it changed their release.
        UpgradeNotShown,
    }

    Unknown {
    }

    Infrastructure {
        /// A broker failed after a call that the harness's disk does not support.
        FailureAfterRefusedCall,
        /// A broker refuses to start, because it takes the harness's kills for a crash loop.
        CrashLoopGuard,
    }

    Nothing {
        /// A setting from a file or the environment does not apply. Those serve many commands, and
        /// the same flag on the command line is refused.
        StoredSettingIgnored,
        /// A bundle masks what an earlier release has stored, or its run has masked it already.
        MaskedElsewhere,
        /// A setting has no effect on what is tested or judged.
        NeedlessSetting,
        /// A value is legal but unusual, and is used as it was given.
        UnusualValue,
        /// A dry run lacks a program. The run itself ends in `infrastructure` without it.
        ProgramMissing,
        /// The harness does without something that it would have chosen by itself.
        DefaultLeftOut,
        /// The cluster differs from Kafka or from the defaults. The history has what is in force.
        ClusterDiffers,
        /// A broker setting is not reported back. The history has it as declared, and not in force.
        BrokerSettingUnreported,
        /// The user lacks a right that the verdict does not need.
        RightMissing,
        /// A workload or a limit was tested, but one step of it could not be judged.
        PartlyTested,
        /// A fault was skipped or ended early. It counts by its effect, like any other.
        FaultCutShort,
        /// Something happened that the history allows for, such as an expected restart.
        Occurrence,
        /// A detail of a failure. The failure itself decides the verdict.
        FailureDetail,
        /// Live alarms are incomplete. The verdict comes from the whole history.
        AlarmsOff,
        /// A file that only illustrates a verdict is missing.
        IllustrationMissing,
        /// Something of the harness's own remains, and the note says how to remove it.
        LeftBehind,
        /// A replay differs from the stored run in a way that the user has chosen.
        ReplayDiffers,
        /// A replay in another folder uses the stored run's own file, which has only settings, or
        /// is in the current checkout, or is outside both checkouts.
        StoredFileUsed,
        /// A stored verdict is not that of its history. The command follows the history.
        StoredVerdictDiffers,
        /// What earlier nights have measured cannot be used, so their findings are undecided.
        MeasuredAgain,
        /// A Job or an image has a problem. The exit code follows from the results that arrive.
        PodTrouble,
        /// Another command, build or time limit would serve better.
        Advice,
    }
}
