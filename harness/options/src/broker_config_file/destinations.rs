//! Recognises a setting that points a broker at something outside the test cluster, by the shape of
//! its value or else by its name.

use std::fmt;
use std::net::IpAddr;

use harness_base::secrets::is_secret;
use harness_cluster::target::Setting;
use harness_kafka::security::harmless::{is_harmless, is_number_or_switch};

/// What a setting names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Destination {
    Bucket,
    Endpoint,
    Database,
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Bucket => "a bucket",
            Self::Endpoint => "an endpoint",
            Self::Database => "a database",
        })
    }
}

/// The hosts that belong to the test cluster.
pub(super) struct TestCluster {
    /// The names of the target's own services.
    pub services: Vec<String>,
    /// Plain processes share `localhost` with the user's own servers.
    pub has_own_loopback: bool,
}

impl TestCluster {
    fn has(&self, host: &str) -> bool {
        self.has_own_loopback && is_loopback(host) || self.services.iter().any(|name| name == host)
    }
}

// Each list is a string of words.
const BUCKET_SCHEMES: &str = "s3 s3a s3n gs gcs az azure azblob abfs abfss adl wasb wasbs oss cos \
    cosn obs oci r2 swift";
const DATABASE_SCHEMES: &str = "jdbc r2dbc postgres postgresql mysql mariadb sqlserver mongodb \
    mongodb+srv redis rediss cassandra clickhouse libsql dynamodb spanner";
/// Schemes of what is in the broker's own process or on its own disk.
const EMBEDDED_SCHEMES: &str = "file classpath unix memory mem null sqlite";
const EMBEDDED_DRIVERS: &str = "sqlite h2 derby hsqldb duckdb";
const TOP_LEVEL_DOMAINS: &str = "com net org io co cloud dev app ai aws goog internal intranet \
    local lan corp svc consul example invalid test prod eu de uk cn";

/// The last words of names.
const BUCKET_WORDS: &str = "bucket buckets bucketname container account accountname";
const ENDPOINT_WORDS: &str = "endpoint endpoints url urls uri uris host hosts hostname server \
    servers address addresses addr connect quorum brokers bootstrap seeds nodes points proxy arn";
const DATABASE_WORDS: &str = "database db dbname dsn jdbc table keyspace catalog";
/// Words that may follow those, as in `bucket.name`.
const TRAILING_WORDS: &str = "name names id list override string path";

fn has(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

/// What a setting names outside the test cluster, if anything. `in_force` are all settings of the
/// brokers.
pub(super) fn outside(
    key: &str,
    value: &str,
    in_force: &[Setting],
    cluster: &TestCluster,
) -> Option<Destination> {
    match locate(key, value, cluster) {
        Location::Outside(Destination::Bucket) if has_own_store(key, in_force, cluster) => None,
        Location::Outside(destination) => Some(destination),
        Location::Inside | Location::Nowhere => None,
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Location {
    Outside(Destination),
    /// On the broker's own machine, or in a service of the target.
    Inside,
    /// The setting names no place.
    Nowhere,
}

fn locate(key: &str, value: &str, cluster: &TestCluster) -> Location {
    let value = value.trim().to_lowercase();
    let named = by_name(key);
    let is_unset = matches!(value.as_str(), "" | "null" | "none");
    // A bucket's name has at least three characters, and may be all digits.
    let is_bucket_name =
        key.to_lowercase().ends_with("bucket") && value.len() >= 3 && value.parse::<u64>().is_ok();
    if is_unset || is_number_or_switch(&value) && !is_bucket_name || is_harmless(key, &value) {
        return Location::Nowhere;
    }
    let mentions = Mentions::of(&value, is_secret(key));
    let is_inside = |host: &str| cluster.has(host);
    let destination = mentions.destination.or(named);
    if !mentions.hosts.iter().all(|host| is_inside(host)) {
        return Location::Outside(destination.unwrap_or(Destination::Endpoint));
    }
    if !mentions.hosts.is_empty() || mentions.is_embedded {
        return Location::Inside;
    }
    match destination {
        Some(Destination::Bucket) => Location::Outside(Destination::Bucket),
        Some(_) if value.split(',').all(|host| is_inside(host.trim())) => Location::Inside,
        Some(_) if value.starts_with('/') => Location::Inside,
        Some(destination) => Location::Outside(destination),
        None => Location::Nowhere,
    }
}

/// Whether the endpoint that belongs to a bucket is in the test cluster, as `s3.endpoint` belongs
/// to `s3.bucket`.
fn has_own_store(key: &str, in_force: &[Setting], cluster: &TestCluster) -> bool {
    let Some((prefix, _)) = key.split_once("bucket").or(key.split_once("container")) else {
        return false;
    };
    let is_its_endpoint = |name: &str| {
        let rest = name.strip_prefix(prefix).unwrap_or_default();
        rest.starts_with("endpoint") || rest.starts_with("api_endpoint")
    };
    let endpoints = in_force.iter().filter(|(name, _)| is_its_endpoint(name));
    let locations = Vec::from_iter(endpoints.map(|(name, value)| locate(name, value, cluster)));
    let is_outside = |location: &Location| matches!(location, Location::Outside(_));
    locations.contains(&Location::Inside) && !locations.iter().any(is_outside)
}

fn by_name(key: &str) -> Option<Destination> {
    let mut spaced = String::new();
    for next in key.chars() {
        // `bucketName` has two words.
        if next.is_uppercase() && spaced.ends_with(char::is_lowercase) {
            spaced.push(' ');
        }
        spaced.push(next);
    }
    let spaced = spaced.to_lowercase();
    let words = Vec::from_iter(spaced.split(|c: char| !c.is_alphanumeric()));
    let is_trailing = |word: &str| has(TRAILING_WORDS, word) || word.parse::<u32>().is_ok();
    let last = *words.iter().rfind(|word| !is_trailing(word))?;
    if has(BUCKET_WORDS, last) {
        Some(Destination::Bucket)
    } else if has(DATABASE_WORDS, last) {
        Some(Destination::Database)
    } else if has(ENDPOINT_WORDS, last) || last == "connection" {
        let is_of_database = words.iter().any(|word| has(DATABASE_WORDS, word));
        Some(match is_of_database {
            true => Destination::Database,
            false => Destination::Endpoint,
        })
    } else {
        None
    }
}

/// The places that a value mentions.
#[derive(Default)]
struct Mentions<'a> {
    hosts: Vec<&'a str>,
    /// What its URLs or options say that it is.
    destination: Option<Destination>,
    is_embedded: bool,
}

impl<'a> Mentions<'a> {
    /// `value` is in lowercase. A password may look like a host by chance, so in a secret only URLs
    /// and options count.
    fn of(value: &'a str, is_secret: bool) -> Self {
        let mut mentions = Self::default();
        for option in value.split(|c: char| c.is_whitespace() || ",;?&\"'{}()".contains(c)) {
            let assigned = option
                .split_once('=')
                .filter(|(name, _)| !name.contains(':'));
            let (name, text) = assigned.unwrap_or(("", option));
            if let Some((schemes, rest)) = text.split_once("://") {
                mentions.add_url(schemes, rest);
            } else if let Some(rest) = text.strip_prefix("jdbc:") {
                let driver = rest.split(':').next().unwrap_or_default();
                mentions.destination = Some(Destination::Database);
                mentions.is_embedded |= has(EMBEDDED_DRIVERS, driver);
                // As in `jdbc:oracle:thin:@host:1521`.
                let address = rest.rsplit_once('@').map(|(_, address)| address);
                let address = address.map(|address| address.trim_start_matches('/'));
                let host = address.map(host_of).filter(|host| !host.is_empty());
                mentions.hosts.extend(host);
            } else if text.starts_with("arn:") {
                mentions.destination = Some(match text.contains(":s3") {
                    true => Destination::Bucket,
                    false => Destination::Endpoint,
                });
            } else if name == "accountname" {
                mentions.destination = Some(Destination::Bucket);
            } else if has("host server", name) || !is_secret && is_address(text) {
                mentions.hosts.push(host_of(text));
            }
        }
        mentions
    }

    /// `schemes` may be several, as in `jdbc:mysql`, or follow a number, as in AutoMQ's `0@s3`.
    fn add_url(&mut self, schemes: &str, rest: &'a str) {
        let is_in = |list| schemes.split([':', '@']).any(|scheme| has(list, scheme));
        if is_in(BUCKET_SCHEMES) {
            self.destination = Some(Destination::Bucket);
        } else if is_in(EMBEDDED_SCHEMES) {
            self.is_embedded = true;
        } else {
            if is_in(DATABASE_SCHEMES) {
                self.destination = Some(Destination::Database);
            }
            self.hosts.push(host_of(rest));
        }
    }
}

/// The host of `user:password@host:port/path`, of which all but the host is optional.
fn host_of(text: &str) -> &str {
    let authority = text.split('/').next().unwrap_or_default();
    let address = authority.rsplit('@').next().unwrap_or_default();
    match address.strip_prefix('[') {
        Some(bracketed) => bracketed.split(']').next().unwrap_or_default(),
        None if address.parse::<IpAddr>().is_ok() => address,
        None => address.split(':').next().unwrap_or_default(),
    }
}

/// Whether a text is an IP address, a domain name, or a host with a port.
fn is_address(text: &str) -> bool {
    let host = host_of(text);
    let is_of_host = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let is_name = host.chars().all(is_of_host) && host.contains(char::is_alphabetic);
    let authority = text.split('/').next().unwrap_or_default();
    let port = authority
        .rsplit_once(':')
        .map(|(_, port)| port.parse::<u16>());
    let has_port = matches!(port, Some(Ok(80..)));
    let domain = host.rsplit_once('.').map(|(_, domain)| domain);
    let has_domain = domain.is_some_and(|domain| has(TOP_LEVEL_DOMAINS, domain));
    host.parse::<IpAddr>().is_ok() || is_name && (has_port || has_domain)
}

fn is_loopback(host: &str) -> bool {
    match host.parse::<IpAddr>() {
        Ok(ip) => ip.to_canonical().is_loopback() || ip.is_unspecified(),
        Err(_) => host.is_empty() || host == "localhost" || host.ends_with(".localhost"),
    }
}

#[cfg(test)]
mod tests {
    use super::Destination::{Bucket, Database, Endpoint};
    use super::*;

    /// The destination of the first of these lines.
    fn first_of(lines: &str) -> Option<Destination> {
        let pairs = lines.lines().filter_map(|line| line.split_once('='));
        let all = Vec::from_iter(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())));
        let cluster = TestCluster {
            services: vec!["minio".to_owned()],
            has_own_loopback: true,
        };
        outside(&all[0].0, &all[0].1, &all, &cluster)
    }

    #[test]
    fn localhost_is_outside_a_cluster_of_plain_processes() {
        let cluster = TestCluster {
            services: Vec::new(),
            has_own_loopback: false,
        };
        let url = "jdbc:postgresql://localhost/orders";
        assert_eq!(outside("db.url", url, &[], &cluster), Some(Database));
    }

    #[test]
    fn what_is_outside_is_recognised_by_its_name_or_by_its_value() {
        for (lines, destination) in [
            ("rsm.config.storage.s3.bucket.name=prod", Bucket),
            ("rsm.config.storage.azure.container.name=prod", Bucket),
            ("rsm.config.storage.azure.account.name=prod", Bucket),
            ("confluent.tier.gcs.bucket=minio", Bucket),
            ("cloud_storage_bucket=prod", Bucket),
            ("store.bucketName=prod", Bucket),
            ("s3.wal.path=0@s3://prod?region=eu-west-1", Bucket),
            (
                "s3.data.buckets=0@s3://a?endpoint=https://s3.example.com",
                Bucket,
            ),
            (
                "a=DefaultEndpointsProtocol=https;AccountName=x;AccountKey=y==",
                Bucket,
            ),
            ("a=arn:aws:s3:::prod", Bucket),
            (
                "a.s3.bucket=prod\nb.s3.endpoint=http://localhost:9000",
                Bucket,
            ),
            (
                "inkless.control.plane.connection.string=jdbc:postgresql://db/x",
                Database,
            ),
            ("a=jdbc:oracle:thin:@db:1521:x", Database),
            ("a=postgres://u:p@10.0.0.5/x", Database),
            ("store.dynamodb.table=offsets", Database),
            ("cloud_storage_api_endpoint=storage", Endpoint),
            (
                "confluent.metrics.reporter.bootstrap.servers=a:9092",
                Endpoint,
            ),
            ("rlmm.config.bootstrap.servers=localhost:1,b:9092", Endpoint),
            ("kafka.graphite.metrics.host=graphite", Endpoint),
            ("a=zk1:2181,zk2:2181/kafka", Endpoint),
            ("a=metrics.example.com", Endpoint),
            ("a=[2001:db8::1]:443", Endpoint),
            ("a=http://localhost.example.com", Endpoint),
            ("a=http://localhost:x@example.com", Endpoint),
            (
                "a.jaas.config=M required url=\"https://login/x\";",
                Endpoint,
            ),
        ] {
            assert_eq!(first_of(lines), Some(destination), "{lines}");
        }
    }

    #[test]
    fn the_test_cluster_and_other_settings_are_not() {
        for lines in [
            "s3.endpoint=http://127.0.0.1:9000",
            "s3.endpoint=http://minio:9000",
            "s3.endpoint=",
            "s3.bucket=test\ns3.endpoint.url=http://localhost:9000",
            "s3.wal.path=0@s3://test?endpoint=http://[::1]:9000",
            "s3.wal.path=0@file:///tmp/wal",
            "metrics.host=localhost",
            "db.url=jdbc:postgresql://localhost:5432/x",
            "db.url=jdbc:h2:mem:x",
            "bootstrap.servers=PLAINTEXT://:9092",
            "histogram.buckets=10",
            "s3.bucket.region=eu-west-1",
            "a.class=com.example.Store",
            "a.password=sesame:4711",
            "a.version=3.9-IV0",
        ] {
            assert_eq!(first_of(lines), None, "{lines}");
        }
    }
}
