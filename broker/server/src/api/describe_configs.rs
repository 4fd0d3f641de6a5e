//! DescribeConfigs (32): the effective configs of a topic, a group or this broker, and the source
//! of each. They come from the same tables that the broker reads its configs from.
//!
//! A resource that is requested several times appears once in the response.
//!
//! Version notes: v1 sources and synonyms, v3 types and documentation, v4 flexible.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_rules::config::cleaner::CLEANER_SETTINGS;
use broker_rules::config::dynamic::GROUP_SETTINGS;
use broker_rules::config::in_force::{EffectiveConfig, Layer, Source, defaults_of};
use broker_rules::config::settings::{self, Kind, SETTINGS};
use broker_rules::config::topic::{TOPIC_SETTINGS, TopicSetting};
use broker_rules::config::{BrokerConfig, dynamic};
use broker_rules::controller::image::{Configs, MetadataImage, Resource};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::proposal::{Refusal, refuse};
use crate::api::{Context, Reply, encode, resource};

/// Maximum resources per response. Each takes tens of kilobytes with documentation.
const RESOURCES_MAX: usize = 2_000;

/// In Kafka these default to a config in hours, so their default is not listed as a synonym.
const NO_DEFAULT: [&str; 3] = ["log.retention.ms", "log.roll.ms", "log.roll.jitter.ms"];

/// One effective config.
struct ConfigEntry {
    name: String,
    kind: Kind,
    help: &'static str,
    /// The effective value, then the values that it overrides.
    layers: Vec<Layer>,
    read_only: bool,
    /// Its value is withheld from the response.
    sensitive: bool,
}

impl ConfigEntry {
    /// A dynamically set broker config.
    fn altered(name: &str, layers: Vec<Layer>) -> Self {
        match dynamic::of_brokers(name) {
            Some(setting) => Self::alterable(name, setting, layers),
            None => Self {
                name: name.to_owned(),
                kind: Kind::Text,
                help: "Without effect: this broker has no such setting, and no plug-ins",
                layers,
                read_only: false,
                sensitive: true,
            },
        }
    }

    fn alterable(name: &str, setting: &TopicSetting, layers: Vec<Layer>) -> Self {
        Self {
            read_only: false,
            ..Self::read_only(name, setting.kind, setting.help, layers)
        }
    }

    fn read_only(name: &str, kind: Kind, help: &'static str, layers: Vec<Layer>) -> Self {
        Self {
            name: name.to_owned(),
            kind,
            help,
            layers,
            read_only: true,
            sensitive: false,
        }
    }
}

/// The optional fields that the request wants.
#[derive(Clone, Copy)]
struct Detail {
    version: i16,
    synonyms: bool,
    documentation: bool,
}

/// Handles DescribeConfigs.
pub async fn handle(ctx: Arc<Context>, version: i16, request: DescribeConfigsRequest) -> Reply {
    let detail = Detail {
        version,
        synonyms: request.include_synonyms,
        documentation: request.include_documentation,
    };
    let resources = merged(request.resources).into_iter().enumerate();
    let results = resources.map(|(number, resource)| describe(&ctx, detail, number, resource));
    let response = DescribeConfigsResponse::default().with_results(results.collect());
    encode(&response, version)
}

/// Merges duplicate resources into the first occurrence, with the union of their keys.
fn merged(requested: Vec<DescribeConfigsResource>) -> Vec<DescribeConfigsResource> {
    let mut positions = BTreeMap::new();
    let mut merged: Vec<DescribeConfigsResource> = Vec::new();
    for mut resource in requested {
        // An empty list means all keys, like null.
        resource.configuration_keys.take_if(|keys| keys.is_empty());
        let id = (resource.resource_type, resource.resource_name.clone());
        match positions.entry(id) {
            Entry::Vacant(free) => {
                free.insert(merged.len());
                merged.push(resource);
            }
            Entry::Occupied(position) => {
                let first = &mut merged[*position.get()].configuration_keys;
                match (first.as_mut(), resource.configuration_keys) {
                    (Some(keys), Some(more)) => keys.extend(more),
                    // One of them requests all keys.
                    _ => *first = None,
                }
            }
        }
    }
    merged
}

fn settings(
    ctx: &Context,
    requested: &DescribeConfigsResource,
) -> Result<Vec<ConfigEntry>, Refusal> {
    let (config, image, none) = (&*ctx.config, ctx.meta.image(), Configs::new());
    let resource = resource::named(&image, requested.resource_type, &requested.resource_name)?;
    let own = image.configs(&resource).unwrap_or(&none);
    Ok(match resource {
        Resource::Topic(_) => {
            let in_force = EffectiveConfig::new(config, &image, own);
            let show = |setting: &TopicSetting| {
                ConfigEntry::alterable(setting.name, setting, in_force.layers(setting))
            };
            TOPIC_SETTINGS.iter().map(show).collect()
        }
        Resource::Broker(id) if id == config.id => broker_settings(config, &image, own),
        Resource::Broker(_) => {
            let text = format!("this is broker {}: ask the other one itself", config.id);
            return Err(refuse(ResponseError::InvalidRequest, text));
        }
        Resource::Cluster => {
            let show = |(name, value): (&String, &String)| {
                let layers = vec![Layer::new(name, value, Source::Cluster)];
                ConfigEntry::altered(name, layers)
            };
            own.iter().map(show).collect()
        }
        Resource::Group(_) => {
            let brokers = EffectiveConfig::new(config, &image, &none);
            let show = |setting: &TopicSetting| {
                let own = Layer::of(Some(own), setting.name, Source::Group);
                let layers = own.into_iter().chain(brokers.layers(setting));
                ConfigEntry::alterable(setting.name, setting, layers.collect())
            };
            GROUP_SETTINGS.iter().map(show).collect()
        }
    })
}

/// Returns the broker's static configs, the topic defaults, and any other dynamic configs.
fn broker_settings(
    config: &BrokerConfig,
    image: &MetadataImage,
    own: &Configs,
) -> Vec<ConfigEntry> {
    let none = Configs::new();
    let in_force = EffectiveConfig::new(config, image, &none);
    let mut all = BTreeMap::new();
    for setting in SETTINGS {
        let name = setting.kafka_name.unwrap_or(setting.name);
        let (value, default) = ((setting.get)(config), (setting.get)(defaults_of(config)));
        let layers = Layer::at_start(name, &value, &default).collect();
        let shown = ConfigEntry::read_only(name, setting.kind, setting.help, layers);
        all.insert(name, shown);
    }
    for (name, kind, help, value) in in_kafkas_form(config) {
        let layers = vec![Layer::new(name, &value, Source::Static)];
        all.insert(name, ConfigEntry::read_only(name, kind, help, layers));
    }
    for setting in TOPIC_SETTINGS.iter().chain(CLEANER_SETTINGS) {
        if let Some(name) = setting.broker_name {
            all.insert(
                name,
                ConfigEntry::alterable(name, setting, in_force.layers(setting)),
            );
        }
    }
    for name in own.keys().chain(image.cluster_configs.keys()) {
        all.entry(name)
            .or_insert_with(|| ConfigEntry::altered(name, in_force.altered(name).collect()));
    }
    all.into_values().collect()
}

/// Settings that tools look up, and that have another name or form among this broker's flags.
fn in_kafkas_form(config: &BrokerConfig) -> [(&'static str, Kind, &'static str, String); 5] {
    let security = &config.security;
    let protocol = match (security.mechanisms.is_empty(), &security.certificate_file) {
        (true, None) => "PLAINTEXT",
        (true, Some(_)) => "SSL",
        (false, None) => "SASL_PLAINTEXT",
        (false, Some(_)) => "SASL_SSL",
    };
    let flag = |name| (settings::find(name).expect("a setting of the table").get)(config);
    let listener = |name| format!("{protocol}://{}", flag(name));
    [
        ("node.id", Kind::Int, "See --id", flag("id")),
        ("log.dirs", Kind::List, "See --data-dir", flag("data-dir")),
        (
            "listeners",
            Kind::List,
            "See --client-listen",
            listener("client-listen"),
        ),
        (
            "advertised.listeners",
            Kind::List,
            "See --client-advertised",
            listener("client-advertised"),
        ),
        (
            "delete.topic.enable",
            Kind::Boolean,
            "Topics can always be deleted",
            true.to_string(),
        ),
    ]
}

fn describe(
    ctx: &Context,
    detail: Detail,
    number: usize,
    resource: DescribeConfigsResource,
) -> DescribeConfigsResult {
    let shown = if number < RESOURCES_MAX {
        settings(ctx, &resource)
    } else {
        let text = format!("at most {RESOURCES_MAX} resources are described at a time");
        Err(refuse(ResponseError::InvalidRequest, text))
    };
    let result = DescribeConfigsResult::default()
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name);
    match shown {
        Ok(shown) => {
            let keys = resource.configuration_keys;
            let keys: Option<BTreeSet<_>> = keys.map(|keys| keys.into_iter().collect());
            let wanted = |shown: &ConfigEntry| {
                let name = StrBytes::from_string(shown.name.clone());
                keys.as_ref().is_none_or(|keys| keys.contains(&name))
            };
            let shown = shown.into_iter().filter(wanted);
            let result = result.with_error_message(None);
            result.with_configs(shown.map(|shown| one(detail, shown)).collect())
        }
        Err((error, text)) => result
            .with_error_code(error.code())
            .with_error_message(Some(StrBytes::from_string(text))),
    }
}

fn one(detail: Detail, shown: ConfigEntry) -> DescribeConfigsResourceResult {
    let result = DescribeConfigsResourceResult::default()
        .with_name(StrBytes::from_string(shown.name))
        .with_value((!shown.sensitive).then(|| shown.layers[0].value.clone().into()))
        .with_is_sensitive(shown.sensitive)
        .with_read_only(shown.read_only)
        .with_config_source(shown.layers[0].source as i8);
    let synonyms = shown
        .layers
        .into_iter()
        .filter(|layer| layer.source != Source::Default || !NO_DEFAULT.contains(&&*layer.name))
        .map(|layer| {
            DescribeConfigsSynonym::default()
                .with_name(StrBytes::from_string(layer.name))
                .with_value((!shown.sensitive).then(|| layer.value.into()))
                .with_source(layer.source as i8)
        });
    let result = match detail.synonyms {
        true => result.with_synonyms(synonyms.collect()),
        false => result,
    };
    if detail.version < 3 {
        return result;
    }
    let documented = detail.documentation;
    result
        .with_config_type(kind(shown.kind))
        .with_documentation(documented.then(|| StrBytes::from_static_str(shown.help)))
}

/// Returns the protocol's id of a config type.
const fn kind(kind: Kind) -> i8 {
    match kind {
        Kind::Boolean => 1,
        Kind::Text => 2,
        Kind::Int => 3,
        Kind::Long => 5,
        Kind::Double => 6,
        Kind::List => 7,
    }
}
