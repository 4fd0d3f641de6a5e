//! `harness fault`: asks a running `harness exec` to inject a fault now, or to heal all.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use harness_base::exit::Exit;
use harness_run::Order;
use harness_workload::workloads::NEMESIS_VARIABLE;
use nemesis_core::{Action, NodeId, Shape, Target};

use crate::dry_run::{Description, DryRun};

const EXAMPLES: &str = "\
It works beside `harness exec --nemesis none -- COMMAND`, and beside `harness exec` without a
command. It returns once the effect was measured, and exits with 5 if there was none.

Examples:
  harness fault kill --leader orders           # the leader of partition 0 of that topic
  harness fault partition --leader orders:2    # cut that of partition 2 off from the other brokers
  harness fault heal";

#[derive(Debug, Args)]
#[command(before_help = EXAMPLES, mut_arg("dry-run", |arg| arg.global(true)))]
pub struct FaultArgs {
    #[command(subcommand)]
    what: What,
    /// The socket in the run's folder.
    #[arg(long, env = NEMESIS_VARIABLE, value_name = "FILE", global = true,
        default_value = "results/latest/nemesis.sock")]
    socket: PathBuf,
    #[command(flatten)]
    dry_run: DryRun,
}

#[derive(Debug, Subcommand)]
enum What {
    /// Kill a broker with SIGKILL.
    Kill(Whom),
    /// Shut a broker down gracefully.
    Stop(Whom),
    /// Freeze a broker; its connections stay open.
    Pause(Whom),
    /// Cut a broker off from the other brokers.
    Partition {
        #[command(flatten)]
        whom: Whom,
        /// Cut it off from the clients too.
        #[arg(long)]
        cut_clients: bool,
    },
    /// Heal every fault, and start the brokers that are down.
    Heal,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Whom {
    /// The leader of this topic's partition 0, or of the one named.
    #[arg(long, value_name = "TOPIC[:PARTITION]", value_parser = parse_partition)]
    leader: Option<(String, u32)>,
    /// One of its in-sync followers.
    #[arg(long, value_name = "TOPIC[:PARTITION]", value_parser = parse_partition)]
    follower: Option<(String, u32)>,
    /// The active controller.
    #[arg(long)]
    controller: bool,
    /// This broker, counted from 1.
    #[arg(long, value_name = "N")]
    node: Option<u32>,
}

fn parse_partition(text: &str) -> Result<(String, u32), String> {
    let (topic, number) = text.split_once(':').unwrap_or((text, "0"));
    let number = number.parse().ok().filter(|_| !topic.is_empty());
    let number =
        number.ok_or("expected a topic such as orders, or a partition such as orders:2")?;
    Ok((topic.to_owned(), number))
}

impl Whom {
    fn order(self, action: impl FnOnce(Target) -> Action) -> Order {
        let (target, topic) = match (self.leader, self.follower, self.node) {
            (Some((topic, partition)), ..) => (Target::Leader { partition }, Some(topic)),
            (_, Some((topic, partition)), _) => (Target::Follower { partition }, Some(topic)),
            (.., Some(number)) => (
                Target::Node {
                    node: NodeId(number),
                },
                None,
            ),
            _ => (Target::Controller, None),
        };
        Order::Inject(action(target), topic)
    }
}

fn describe(order: &Order) -> Vec<String> {
    let Order::Inject(action, topic) = order else {
        return vec!["heal every fault, and start the brokers that are down".to_owned()];
    };
    let mut step = format!("inject `{}`: {}", action.kind(), action.describe());
    if let Some(topic) = topic {
        step += &format!(" (topic {topic})");
    }
    vec![
        step,
        "keep it in effect until `harness fault heal`, or until the run ends".to_owned(),
    ]
}

pub(super) fn main(args: FaultArgs) -> Result<Exit, (Exit, String)> {
    let order = match args.what {
        What::Kill(whom) => whom.order(|target| Action::Kill { target }),
        What::Stop(whom) => whom.order(|target| Action::Stop { target }),
        What::Pause(whom) => whom.order(|target| Action::Pause { target }),
        What::Partition { whom, cut_clients } => whom.order(|target| Action::Partition {
            shape: Shape::Isolate { target },
            spares: Vec::new(),
            only: Vec::new(),
            clients: cut_clients,
        }),
        What::Heal => Order::Heal,
    };
    if let Some(form) = args.dry_run.form {
        let heading = format!("The run that listens at {} will", args.socket.display());
        Description::new(heading, describe(&order)).print(form, false);
        return Ok(Exit::Valid);
    }
    let reply = order.send(&args.socket).map_err(|error| {
        let why = format!(
            "no run takes orders at {}: {error}; start `harness exec --nemesis none -- COMMAND` or \
             `harness exec`, and name its {} with --socket",
            args.socket.display(),
            harness_workload::workloads::NEMESIS_SOCKET
        );
        (Exit::Usage, why)
    })?;
    to_stdout!("{}", reply.map_err(|why| (Exit::Infrastructure, why))?);
    Ok(Exit::Valid)
}
