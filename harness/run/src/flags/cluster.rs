//! The flags that select and configure the cluster under test.

use std::path::PathBuf;
use std::time::Duration;

use broker_base::seeded_bug::SeededBug;
use checker_base::duration::Limits;
use harness_base::flag::{AnyFlag, Flag, InHunts, Need, Optional, Repeated, Theme};
use harness_cluster::kubernetes::{DEFAULT_IMAGE, Namespace};
use harness_cluster::runtime::RuntimeName;
use harness_cluster::target::{DurabilityName, Setting};
use harness_workload::workloads::has_retention;

use super::odd_list::{ODDITIES, OddList};
use super::topic_settings;
use super::values::{BUGS, Broker, parse_broker, parse_prefix, parse_setting};

/// The flags that say which program the brokers are.
pub static OF_BUILD: [&dyn AnyFlag; 5] = [&TARGET, &IMAGE, &BROKER_BINARY, &SEEDED_BUG, &ODD];

harness_base::flags! {
    Cluster;

    /// The broker under test: `broker` (the reference broker), `kafka` (Apache Kafka;
    /// `targets/kafka/build-image.sh` builds its image), or a target file that describes yours
    /// (docs/target-files.md).
    TARGET: Flag<Broker> = Flag::text("target", "NAME|FILE", parse_broker)
        .recorded_apart()
        .default("broker")
        .brief("The broker under test: broker, kafka or a file")
        .of_cluster();

    /// Where the cluster runs.
    RUNTIME: Flag<RuntimeName> = Flag::choice("runtime", "RUNTIME")
        .recorded_apart()
        .default("auto")
        .brief("Where it runs")
        .of_cluster();

    /// The broker's image, instead of the image in the target file. For Apache Kafka the image
    /// needs Java on its PATH and the jars in /opt/kafka/libs [default for Apache Kafka:
    /// harness-kafka:4.3.1].
    IMAGE: Optional<String> = Flag::parsed("image", "NAME").recorded_apart().of_cluster();

    /// When a replica counts a write as stored [default: fsync; replicated for --target kafka,
    /// where fsync sets `log.flush.interval.messages=1`]. For an external cluster, and with shared,
    /// it only declares what the cluster promises.
    DURABILITY: Optional<DurabilityName> = Flag::choice("durability", "DURABILITY")
        .recorded_apart()
        .in_hunts(InHunts::Anywhere)
        .needs(&[Need::ReferenceBroker])
        .drawn_per_cluster("fsync or replicated", |draw, rng| {
            if rng.percent(50) && draw.theme != Theme::CrashRecovery {
                draw.set(&DURABILITY, DurabilityName::Replicated);
            }
        });

    /// Number of brokers.
    BROKERS: Flag<u32> = Flag::number("brokers", "N", 1, 9)
        .recorded_apart()
        .default("3")
        .brief("Number of brokers")
        .in_hunts(InHunts::Anywhere)
        .drawn_per_cluster("1 to 5, in a simulation", |draw, rng| {
            if draw.is_simulated && draw.theme == Theme::Reassignment {
                draw.set(&BROKERS, rng.pick(&[3, 4, 4, 5]));
            } else if draw.theme == Theme::CrashRecovery {
                // One broker costs a third, and no other replica repairs what it loses.
                draw.set(&BROKERS, rng.pick(&[1, 1, 1, 3]));
            } else if draw.is_simulated && draw.theme != Theme::StaleLeader && rng.percent(16) {
                draw.set(&BROKERS, rng.pick(&[1, 2, 2, 4, 5]));
            }
        });

    /// A setting for every broker: a Kafka property (`unclean.leader.election.enable=true`), a flag
    /// of the reference broker without its dashes, or one of a target file's `settings`. May be
    /// repeated. On an external cluster it only declares retention settings that the cluster does
    /// not report.
    BROKER_CONFIG: Repeated<Setting> = pairs("broker-config")
        .recorded_apart()
        .brief("A setting for every broker; may be repeated")
        .in_hunts(InHunts::Anywhere)
        .drawn_per_cluster("the brokers' timers", super::timers::draw);

    /// Your own server.properties, whose settings every broker of --target gets. The target keeps
    /// its own ids, addresses, directories and security, and --broker-config overrides the file.
    BROKER_CONFIG_FILE: Optional<PathBuf> = Flag::path("broker-config-file", "FILE")
        .recorded_apart()
        .of_cluster();

    /// The topic's replication factor [default: 3, or the number of brokers if that is lower].
    REPLICATION_FACTOR: Optional<i16> = Flag::number("replication-factor", "N", 1, 9)
        .recorded_apart()
        .needs(&[Need::CreateTopics, Need::OwnTopic])
        .drawn("1 to 3", |draw, rng| {
            let unusual = u32::from(draw.theme != Theme::Outage);
            let needs_followers =
                matches!(draw.theme, Theme::Holds | Theme::Elections | Theme::StaleLeader);
            let alone = unusual * u32::from(!needs_followers);
            let syncs = draw.is_simulated && !draw.plan.is_given(&DURABILITY);
            let brokers = draw.plan.is_given(&BROKERS).then(|| draw.plan.get(&BROKERS));
            let brokers = brokers.unwrap_or(draw.given.get(&BROKERS));
            // A replica can move only to a broker that has none.
            let spare = match draw.theme {
                _ if brokers > 3 => 1,
                Theme::Reassignment => 20,
                _ if draw.is_dense && !draw.is_simulated => 5,
                _ => 1,
            };
            let usual = [
                (66, (3, 2)),
                (12, (3, 1)),
                (4 * unusual, (3, 3)),
                (4 * unusual * spare, (2, 1)),
                (4 * unusual * spare, (2, 2)),
                // A single replica promises little unless it syncs.
                (if syncs { 22 } else { 3 } * alone, (1, 1)),
            ];
            // The lower the minimum, the less the controller remembers of the other replicas.
            let with_copies = [(4, (3, 1)), (2, (2, 1)), (3, (3, 2)), (1, (2, 2)), (1, (3, 3))];
            let (replicas, min_isr) = match draw.theme {
                // Only such a partition has no leader while the other brokers respond.
                _ if draw.outlasts_clients && rng.percent(60) => (1, 1),
                Theme::CrashRecovery if brokers == 1 => (1, 1),
                Theme::LostDisk => rng.weighted(&with_copies),
                _ => rng.weighted(&usual),
            };
            draw.replicas = replicas;
            if replicas != 3 {
                draw.set(&REPLICATION_FACTOR, replicas);
            }
            if min_isr != replicas.min(2) {
                draw.set(&MIN_INSYNC_REPLICAS, min_isr.into());
            }
        });

    /// The topic's min.insync.replicas [default: 2, or the replication factor if that is lower].
    MIN_INSYNC_REPLICAS: Optional<i32> = Flag::number("min-insync-replicas", "N", 1, 9)
        .recorded_apart()
        .needs(&[Need::CreateTopics, Need::OwnTopic])
        .drawn_elsewhere("1 to 3");

    /// A setting for every topic of the run, such as `retention.ms=600000`. May be repeated.
    TOPIC_CONFIG: Repeated<Setting> = pairs("topic-config")
        .recorded_apart()
        .in_hunts(InHunts::Anywhere)
        .needs(&[Need::CreateTopics, Need::OwnTopic])
        .drawn("settings that roll, expire and rewrite segments", |draw, rng| {
            for (name, value) in topic_settings::draw(draw, rng) {
                draw.set(&TOPIC_CONFIG, (name.to_owned(), value));
            }
            let topic = topic_settings::Changeable {
                expires: has_retention(&draw.plan.get(&TOPIC_CONFIG)),
                is_minimum_free: draw.is_free(&MIN_INSYNC_REPLICAS),
                are_settings_free: draw.is_free(&TOPIC_CONFIG),
            };
            topic_settings::draw_changes(draw, rng, topic);
        })
        .in_stream(3);

    /// Switch on a bug in the reference broker, to see it caught (`harness list seeded-bugs`). May
    /// be repeated.
    SEEDED_BUG: Repeated<SeededBug> = Flag::text("seeded-bug", "NAME", BUGS.parse)
        .recorded_apart()
        .shown(|bug| bug.name().to_owned())
        .customized(|arg| BUGS.listed(arg))
        .brief("Switch on a bug in the reference broker")
        .of_cluster();

    /// The broker's executable, from any build. It replaces the program of a target file that runs
    /// without an image [default: for the reference broker, `broker` next to this program if it is
    /// from the same build, otherwise this program itself].
    BROKER_BINARY: Optional<PathBuf> = Flag::path("broker-binary", "PATH")
        .recorded_apart()
        .of_cluster();

    /// Make the brokers imitate other products, such as a diskless broker, in ways that lose
    /// nothing: names from `harness list oddities`.
    ODD: Optional<OddList> = Flag::text("odd", "LIST", ODDITIES.parse)
        .recorded_apart()
        .customized(|arg| ODDITIES.listed(arg))
        .of_cluster();

    /// Require TLS and SCRAM-SHA-512 on the cluster that the harness starts. A certificate
    /// authority, a certificate and a password are generated for it.
    SECURE: Flag<bool> = Flag::switch("secure").recorded_apart().of_cluster();

    /// Leave the cluster running at the end: in Docker until `harness heal`, and otherwise until
    /// Ctrl-C. On an external cluster, keep the run's topics.
    KEEP: Flag<bool> = Flag::switch("keep").of_invocation();

    /// A name for the build under test, such as its commit. Each run records it beside the build's
    /// checksum.
    LABEL: Optional<String> = Flag::parsed("label", "TEXT").recorded_apart().of_cluster();
}

harness_base::flags! {
    External;

    /// Test the external cluster at these addresses (HOST:PORT,...). Implies --runtime external.
    BOOTSTRAP: Optional<String> = Flag::parsed("bootstrap", "ADDRESSES")
        .recorded_apart()
        .brief("Test the cluster at these addresses")
        .of_cluster();

    /// Test the running containers of this Compose file, which are killed, stopped, paused and
    /// started. Implies --runtime external.
    COMPOSE: Optional<PathBuf> = Flag::path("compose", "FILE")
        .recorded_apart()
        .customized(|arg| arg.conflicts_with_all([BOOTSTRAP.name, DRIVER.name]))
        .brief("Test the running containers of a Compose file")
        .of_cluster();

    /// The project of --compose, as in `docker compose -p`. The default is COMPOSE_PROJECT_NAME,
    /// also from `.env`, or else the file's only running project.
    COMPOSE_PROJECT: Optional<String> = Flag::parsed("compose-project", "NAME")
        .recorded_apart()
        .of_cluster();

    /// The Kubernetes namespace to work in, with its context from `kubectl config get-contexts`
    /// (docs/kubernetes.md). The current context is never assumed.
    KUBERNETES: Optional<Namespace> = Flag::parsed("kubernetes", "CONTEXT/NAMESPACE")
        .recorded_apart()
        .customized(|arg| arg.conflicts_with_all([BOOTSTRAP.name, COMPOSE.name, DRIVER.name]))
        .brief("The Kubernetes namespace to work in")
        .of_cluster();

    /// Test the cluster in the pods of --kubernetes that have these labels, as in `kubectl get pods
    /// -l`. Include its dedicated controllers. Implies --runtime external.
    SELECTOR: Optional<String> = Flag::text("selector", "LABELS", parse_selector)
        .recorded_apart()
        .shown(String::clone)
        .brief("Test the cluster in the pods with these labels")
        .of_cluster();

    /// The image of this harness, by the name under which the nodes of --kubernetes can pull it.
    HARNESS_IMAGE: Flag<String> =
        Flag::parsed("harness-image", "NAME").recorded_apart().default(DEFAULT_IMAGE).of_cluster();

    /// A part of a Pod in YAML or JSON, such as its tolerations or limits, which is merged as by
    /// `kubectl patch` into each pod that the harness creates in --kubernetes.
    POD_PATCH: Optional<PathBuf> = Flag::path("pod-patch", "FILE").recorded_apart().of_cluster();

    /// How long each of those pods may wait for a node. An autoscaler needs minutes.
    SCHEDULING_TIMEOUT: Flag<Duration> =
        Flag::duration("scheduling-timeout", Limits::seconds(1, 86_400))
            .recorded_apart()
            .default("30s")
            .of_cluster();

    /// Test an external cluster whose brokers are started, stopped, killed and paused by the
    /// commands in this `driver.toml` (docs/drivers.md). Implies --runtime external.
    DRIVER: Optional<PathBuf> = Flag::path("driver", "FILE")
        .recorded_apart()
        .customized(|arg| arg.conflicts_with(BOOTSTRAP.name))
        .brief("Test a cluster that your own commands control")
        .of_cluster();

    /// TLS, SASL and other settings for every client: a `client.properties` as for Kafka's tools,
    /// or with librdkafka's names (docs/secured-clusters.md). Only its path is stored.
    CLIENT_CONFIG_FILE: Optional<PathBuf> = Flag::path("client-config-file", "FILE")
        .recorded_apart()
        .brief("TLS, SASL and other client settings")
        .of_cluster();

    /// A setting for every client, such as `compression.type=lz4`, which overrides the file's
    /// value. May be repeated. Secrets are refused: put them in --client-config-file.
    CLIENT_CONFIG: Repeated<Setting> = pairs("client-config").recorded_apart().of_cluster();

    /// The prefix of topic names, group ids and transactional ids on an external cluster.
    PREFIX: Flag<String> = Flag::text("prefix", "TEXT", parse_prefix)
        .recorded_apart()
        .default("harness-")
        .of_cluster();
}

fn parse_selector(text: &str) -> Result<String, String> {
    match text.trim() {
        "" => Err("an empty selector would match every pod; give one such as app=kafka".to_owned()),
        labels => Ok(labels.to_owned()),
    }
}

const fn pairs(name: &'static str) -> Repeated<Setting> {
    Flag::text(name, "KEY=VALUE", parse_setting).shown(|(key, value)| format!("{key}={value}"))
}
