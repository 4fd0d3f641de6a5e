//! `harness fault`: asks a running `harness exec` to inject a fault now, or to heal all.

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand, ValueEnum};
use harness_base::exit::Exit;
use harness_run::Order;
use harness_workload::workloads::NEMESIS_VARIABLE;
use nemesis_core::wire::{InjectedError, Request};
use nemesis_core::{Action, NodeId, Shape, Target, WireFault};

use crate::dry_run::{Description, DryRun};

const EXAMPLES: &str = "\
It works beside `harness exec --nemesis none -- COMMAND`, and beside `harness exec` without a
command. It returns once the effect was measured, and exits with 5 if there was no effect. A request
fault returns once it is installed, and `heal` says how many requests it has affected.

Examples:
  harness fault kill --leader orders           # the leader of partition 0 of that topic
  harness fault partition --leader orders:2    # cut partition 2's leader off from its peers
  harness fault pause --coordinator billing    # the coordinator of that consumer group
  harness fault error-code offset-commit       # every broker refuses offset commits
  harness fault drop-response produce --percent 20 --leader orders
  harness fault heal";

/// The time between a dropped response and the reset of its connection.
const LINGER_MS: u32 = 100;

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
    /// Respond to requests with a retriable error.
    ErrorCode {
        #[command(flatten)]
        requests: Requests,
        /// The error.
        #[arg(long, value_enum, default_value = "not-leader")]
        error: ErrorName,
    },
    /// Let the broker handle requests, and lose the responses with their connections.
    DropResponse(Requests),
    /// Let the broker handle requests, and delay the responses.
    DelayResponse(Delayed),
    /// Reset the client's connection, and let its request reach the broker later.
    DelayRequest(Delayed),
    /// Let requests reach the broker twice.
    DuplicateRequest(Requests),
    /// Heal every fault, and start the brokers that are down.
    Heal,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum ErrorName {
    /// The broker is not the leader or the coordinator, and does not handle the request.
    NotLeader,
    /// A timeout, although the broker has handled the request.
    TimedOut,
    /// Too few replicas, although the broker has handled the request.
    TooFewReplicas,
}

// Without a broker, a request fault acts on all of them.
#[derive(Debug, Args)]
#[command(mut_group("Whom", |group| group.required(false)))]
struct Requests {
    /// The type of request, such as produce, fetch, offset-commit or end-txn.
    #[arg(value_parser = parse_request)]
    request: Request,
    /// The share of the matching requests that is affected.
    #[arg(long, value_name = "N", default_value_t = 100,
        value_parser = clap::value_parser!(u32).range(1..=100))]
    percent: u32,
    #[command(flatten)]
    whom: Whom,
}

#[derive(Debug, Args)]
struct Delayed {
    #[command(flatten)]
    requests: Requests,
    /// The delay in milliseconds.
    #[arg(long, value_name = "MS", default_value_t = 1_000)]
    delay_ms: u32,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Whom {
    /// The leader of this topic's partition 0, or of the partition named after a colon.
    #[arg(long, value_name = "TOPIC[:PARTITION]", value_parser = parse_partition)]
    leader: Option<(String, u32)>,
    /// One of its in-sync followers.
    #[arg(long, value_name = "TOPIC[:PARTITION]", value_parser = parse_partition)]
    follower: Option<(String, u32)>,
    /// The coordinator of this consumer group.
    #[arg(long, value_name = "GROUP", value_parser = NonEmptyStringValueParser::new())]
    coordinator: Option<String>,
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

fn parse_request(text: &str) -> Result<Request, String> {
    let request = text.parse::<Request>().ok();
    let of_clients = request.filter(|request| !request.is_between_brokers());
    let expected = "expected a request of clients, such as produce, fetch or offset-commit";
    of_clients.ok_or_else(|| expected.to_owned())
}

impl Whom {
    fn target(&self) -> Option<Target> {
        if let Some((_, partition)) = self.leader {
            Some(Target::Leader { partition })
        } else if let Some((_, partition)) = self.follower {
            Some(Target::Follower { partition })
        } else if let Some(node) = self.node.map(NodeId) {
            Some(Target::Node { node })
        } else if self.coordinator.is_some() {
            Some(Target::GroupCoordinator)
        } else {
            self.controller.then_some(Target::Controller)
        }
    }

    fn order(self, action: impl FnOnce(Target) -> Action) -> Order {
        let target = self.target().expect("the parser requires a broker");
        self.order_of(action(target))
    }

    fn order_of(self, action: Action) -> Order {
        let topic = self.leader.or(self.follower).map(|(topic, _)| topic);
        match self.coordinator {
            Some(group) => Order::InjectForGroup(action, group),
            None => Order::Inject(action, topic),
        }
    }
}

impl Requests {
    /// `fault` gets the type of request and the percentage.
    fn order(self, fault: impl FnOnce(Request, u32) -> WireFault) -> Order {
        let wire = fault(self.request, self.percent);
        let target = self.whom.target();
        self.whom.order_of(Action::Wire { target, wire })
    }

    fn order_error(self, name: ErrorName) -> Result<Order, (Exit, String)> {
        let error = match name {
            ErrorName::NotLeader => InjectedError::NotLeader,
            ErrorName::TimedOut => InjectedError::TimedOut,
            ErrorName::TooFewReplicas => InjectedError::TooFewReplicas,
        };
        if self.request.error_code(error).is_none() {
            let why = format!(
                "{} requests cannot fail with {}; use another --error, or drop-response",
                self.request,
                error.name()
            );
            return Err((Exit::Usage, why));
        }
        Ok(self.order(|request, percent| WireFault::ErrorCode {
            request,
            percent,
            partition: None,
            error,
        }))
    }
}

fn describe(order: &Order) -> Vec<String> {
    let (action, whose) = match order {
        Order::Inject(action, None) => (action, String::new()),
        Order::Inject(action, Some(topic)) => (action, format!(" (topic {topic})")),
        Order::InjectForGroup(action, group) => (action, format!(" (group {group})")),
        _ => return vec!["heal every fault, and start the brokers that are down".to_owned()],
    };
    let step = format!("inject `{}`: {}{whose}", action.kind(), action.describe());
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
        What::ErrorCode { requests, error } => requests.order_error(error)?,
        What::DropResponse(requests) => {
            requests.order(|request, percent| WireFault::DropResponse {
                request,
                percent,
                linger_ms: LINGER_MS,
            })
        }
        What::DelayResponse(Delayed { requests, delay_ms }) => {
            requests.order(|request, percent| WireFault::DelayResponse {
                request,
                percent,
                delay_ms,
            })
        }
        What::DelayRequest(Delayed { requests, delay_ms }) => {
            requests.order(|request, percent| WireFault::DelayRequest {
                request,
                percent,
                delay_ms,
            })
        }
        What::DuplicateRequest(requests) => {
            requests.order(|request, percent| WireFault::DuplicateRequest {
                request,
                percent,
                behind: 0,
            })
        }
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
