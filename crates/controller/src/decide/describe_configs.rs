//! DescribeConfigs from a controller: topics, groups, client metrics, and its own settings.

use crate::decide::effective_configs::{
    ConfigSource, has_effect, levels, node_setting, normalised, topic_fallback,
};
use crate::decide::refusal::ApiError;
use crate::size::Listed;
use crate::{ControllerConfig, Operation, Permissions, RequestContext, Resource, topic_names};
use quorate_config::table::{self, CLIENT_METRICS, GROUP, TOPIC, is_rate, is_secret};
use quorate_config::{ConfigType, Setting};
use quorate_metadata::{ConfigResource, ConfigResourceKind, Image, Str};
use quorate_protocol::messages::describe_configs_request::DescribeConfigsResource;
use quorate_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use quorate_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use quorate_protocol::{ErrorCode, KStr};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of settings in one response. Each resource has dozens, and a group does not even have to exist.
/// The size of their values has a separate limit.
const DESCRIBED_MAX: usize = 50_000;

/// Describes the permitted resources in the order of the request, followed by the others. A resource that is requested
/// repeatedly is described once, with all settings that were requested. (Kafka repeats it.)
///
/// Errors: INVALID_REQUEST for all if a type is unknown. For a resource: INVALID_TOPIC_EXCEPTION,
/// UNKNOWN_TOPIC_OR_PARTITION, INVALID_REQUEST (an invalid name, another node), TOPIC_-, GROUP_- and
/// CLUSTER_AUTHORIZATION_FAILED, POLICY_VIOLATION if there is too much for one response.
pub fn describe_configs(
    config: &ControllerConfig,
    image: &Image,
    context: &RequestContext,
    request: &DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let kind_of = |it: &DescribeConfigsResource| ConfigResourceKind::from_i8(it.resource_type);
    if let Some(unknown) = request.resources.iter().find(|it| kind_of(it).is_none()) {
        let why = format!("Unexpected resource type {}.", unknown.resource_type);
        let refusal = ApiError::new(ErrorCode::InvalidRequest, why);
        let results = request.resources.iter().map(|it| refused(it, &refusal)).collect();
        return DescribeConfigsResponse { results, ..Default::default() };
    }
    let (mut results, mut denied) = (Vec::new(), Vec::new());
    let (mut described, mut texts) = (0, Listed::default());
    let mut wanted = wanted_settings(request);
    let permissions = Permissions::default();
    for requested in &request.resources {
        let Some(kind) = kind_of(requested) else { continue };
        let key = (requested.resource_type, requested.resource_name.as_str());
        let Some(settings) = wanted.remove(&key) else { continue };
        let (target, error) = target(kind, &requested.resource_name);
        if !permissions.may(config, image, context, Operation::DescribeConfigs, &target) {
            denied.push(refused(requested, &ApiError::from_code(error)));
            continue;
        }
        if described >= DESCRIBED_MAX || texts.is_too_much() {
            let why = "More settings than one response can hold; request them in parts.";
            denied.push(refused(requested, &ApiError::new(ErrorCode::PolicyViolation, why)));
            continue;
        }
        let view = View { config, image, synonyms: request.include_synonyms };
        results.push(match view.describe(kind, &requested.resource_name) {
            Ok(configs) => {
                described += configs.len();
                texts.add(configs.iter().map(text_bytes));
                // A list is parsed and its duplicates removed, which takes longer than copying it.
                texts.add([4 * stored_bytes(image, kind, &requested.resource_name)]);
                DescribeConfigsResult {
                    resource_type: requested.resource_type,
                    resource_name: requested.resource_name.clone(),
                    configs: chosen(configs, &settings),
                    ..Default::default()
                }
            }
            Err(refusal) => refused(requested, &refusal),
        });
    }
    results.append(&mut denied);
    DescribeConfigsResponse { results, ..Default::default() }
}

/// The resource whose permission is needed to read or change these configs, and the error for principals without it.
pub(crate) fn target(kind: ConfigResourceKind, name: &str) -> (Resource<'_>, ErrorCode) {
    match kind {
        ConfigResourceKind::Topic => (Resource::Topic(name), ErrorCode::TopicAuthorizationFailed),
        ConfigResourceKind::Group => (Resource::Group(name), ErrorCode::GroupAuthorizationFailed),
        _ => (Resource::Cluster, ErrorCode::ClusterAuthorizationFailed),
    }
}

fn refused(requested: &DescribeConfigsResource, refusal: &ApiError) -> DescribeConfigsResult {
    DescribeConfigsResult {
        error_code: refusal.code(),
        error_message: refusal.text(),
        resource_type: requested.resource_type,
        resource_name: requested.resource_name.clone(),
        ..Default::default()
    }
}

/// Size of the values that were set on the resource itself.
fn stored_bytes(image: &Image, kind: ConfigResourceKind, name: &str) -> usize {
    let set = image.configs.get(&ConfigResource::new(kind, name));
    set.into_iter().flat_map(BTreeMap::values).map(|it| it.len()).sum()
}

fn text_bytes(config: &DescribeConfigsResourceResult) -> usize {
    let of =
        |name: &KStr, value: &Option<KStr>| name.len() + value.as_ref().map_or(0, |it| it.len());
    let synonyms = config.synonyms.iter().map(|it| of(&it.name, &it.value));
    of(&config.name, &config.value) + synonyms.sum::<usize>()
}

/// The names of the requested settings of each resource. No names mean all settings.
fn wanted_settings(request: &DescribeConfigsRequest) -> BTreeMap<(i8, &str), BTreeSet<&str>> {
    let mut wanted: BTreeMap<(i8, &str), BTreeSet<&str>> = BTreeMap::new();
    for requested in &request.resources {
        let keys = requested.configuration_keys.iter().flatten().map(|it| it.as_str());
        let keys: BTreeSet<&str> = keys.collect();
        let key = (requested.resource_type, requested.resource_name.as_str());
        match wanted.entry(key) {
            Entry::Vacant(new) => {
                new.insert(keys);
            }
            Entry::Occupied(mut known) if keys.is_empty() || known.get().is_empty() => {
                known.get_mut().clear();
            }
            Entry::Occupied(mut known) => known.get_mut().extend(keys),
        }
    }
    wanted
}

/// All configs, unless the request names some.
fn chosen(
    mut configs: Vec<DescribeConfigsResourceResult>,
    wanted: &BTreeSet<&str>,
) -> Vec<DescribeConfigsResourceResult> {
    configs.retain(|it| wanted.is_empty() || wanted.contains(it.name.as_str()));
    configs
}

/// The configs of a resource with these values.
fn shown(
    table: &'static [Setting],
    set: Option<&BTreeMap<Str, Str>>,
) -> impl Iterator<Item = &'static Setting> {
    let is_set = move |name| set.is_some_and(|it| it.contains_key(name));
    table.iter().filter(move |def| def.is_listed(is_set(def.name)))
}

struct View<'a> {
    config: &'a ControllerConfig,
    image: &'a Image,
    synonyms: bool,
}

type Described = Result<Vec<DescribeConfigsResourceResult>, ApiError>;

fn invalid(why: String) -> Described {
    Err(ApiError::new(ErrorCode::InvalidRequest, why))
}

impl View<'_> {
    fn describe(&self, kind: ConfigResourceKind, name: &str) -> Described {
        let own_id = self.config.node_id;
        match kind {
            ConfigResourceKind::Topic => {
                topic_names::validate(name)
                    .map_err(|why| ApiError::new(ErrorCode::InvalidTopicException, why))?;
                if self.image.topics.by_name(name).is_none() {
                    return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, ""));
                }
                Ok(self.topic(name))
            }
            ConfigResourceKind::Broker if name.is_empty() => Ok(self.all_brokers()),
            ConfigResourceKind::Broker if node_id(name)? == own_id.0 => Ok(self.own_settings()),
            ConfigResourceKind::Broker => invalid(format!(
                "Unexpected broker id, expected {own_id} or empty string, but received {name}"
            )),
            ConfigResourceKind::BrokerLogger if name.is_empty() => {
                invalid("Broker id must not be empty".to_owned())
            }
            // Quorate has no Java loggers, so there are no levels to list.
            ConfigResourceKind::BrokerLogger if node_id(name)? == own_id.0 => Ok(Vec::new()),
            ConfigResourceKind::BrokerLogger => {
                invalid(format!("Unexpected broker id, expected {own_id} but received {name}"))
            }
            ConfigResourceKind::ClientMetrics if name.is_empty() => {
                invalid("Client metrics subscription name must not be empty".to_owned())
            }
            ConfigResourceKind::ClientMetrics => Ok(self.client_metrics(name)),
            ConfigResourceKind::Group if name.is_empty() => {
                invalid("Group name must not be empty".to_owned())
            }
            ConfigResourceKind::Group => Ok(self.group(name)),
        }
    }

    fn topic(&self, name: &str) -> Vec<DescribeConfigsResourceResult> {
        let set = self.image.configs.get(&ConfigResource::topic(name));
        let describe = |def: &Setting| {
            let own = set.and_then(|it| it.get(def.name));
            let fallback = topic_fallback(self.config, self.image, def);
            let value = Some(own.cloned().unwrap_or(fallback));
            let main = def.synonyms.first().map(|(name, _)| *name);
            let stands_for = main.map(|it| self.origins(it)).unwrap_or_default();
            self.entry(def.name, def.config_type, value, own, ConfigSource::Topic, stands_for)
        };
        shown(TOPIC, set).map(describe).collect()
    }

    fn group(&self, name: &str) -> Vec<DescribeConfigsResourceResult> {
        let set = self.image.configs.get(&ConfigResource::new(ConfigResourceKind::Group, name));
        let describe = |def: &Setting| {
            let own = set.and_then(|it| it.get(def.name));
            let stands_for = match table::group_synonym(def.name) {
                Some(synonym) => self.origins(synonym),
                None => vec![origin(def.name, def.default.map(Str::from), ConfigSource::Default)],
            };
            let fallback = match table::group_synonym(def.name) {
                Some(synonym) => node_setting(self.config, self.image, synonym).value,
                None => def.default.map(Str::from),
            };
            let value = own.cloned().or(fallback);
            self.entry(def.name, def.config_type, value, own, ConfigSource::Group, stands_for)
        };
        shown(GROUP, set).map(describe).collect()
    }

    fn client_metrics(&self, name: &str) -> Vec<DescribeConfigsResourceResult> {
        let resource = ConfigResource::new(ConfigResourceKind::ClientMetrics, name);
        let set = self.image.configs.get(&resource);
        let describe = |def: &Setting| {
            let own = set.and_then(|it| it.get(def.name));
            let value = own.cloned().or_else(|| def.default.map(Str::from));
            self.entry(
                def.name,
                def.config_type,
                value,
                own,
                ConfigSource::ClientMetrics,
                Vec::new(),
            )
        };
        CLIENT_METRICS.iter().map(describe).collect()
    }

    fn entry(
        &self,
        name: &'static str,
        kind: ConfigType,
        value: Option<Str>,
        own: Option<&Str>,
        own_source: ConfigSource,
        stands_for: Vec<DescribeConfigsSynonym>,
    ) -> DescribeConfigsResourceResult {
        let own = own.map(|it| normalised(Some(kind), it));
        let mut synonyms: Vec<DescribeConfigsSynonym> =
            own.map(|it| origin(name, Some(it), own_source)).into_iter().collect();
        synonyms.extend(stands_for);
        DescribeConfigsResourceResult {
            name: KStr::from_static(name),
            value: value.map(|it| KStr::from(&normalised(Some(kind), &it))),
            read_only: false,
            config_source: first_source(&synonyms),
            is_sensitive: false,
            synonyms: if self.synonyms { synonyms } else { Vec::new() },
            config_type: kind as i8,
            documentation: None,
            ..Default::default()
        }
    }

    /// The values that were set for all brokers, exactly as written, and nothing else.
    fn all_brokers(&self) -> Vec<DescribeConfigsResourceResult> {
        let set = self.image.configs.get(&ConfigResource::default_broker());
        set.into_iter()
            .flatten()
            .filter(|(name, value)| has_effect(name, value, ConfigSource::DynamicDefaultBroker))
            .map(|(name, value)| {
                let synonyms = self.origins(name).into_iter();
                let of_all = ConfigSource::DynamicDefaultBroker as i8;
                let synonyms = synonyms.filter(|it| it.source == of_all).collect();
                self.setting(name, Some(value.clone()), synonyms)
            })
            .collect()
    }

    /// All settings of this node, by name.
    fn own_settings(&self) -> Vec<DescribeConfigsResourceResult> {
        let mut names: BTreeSet<&str> =
            table::nodes().filter(|it| it.is_listed(false)).map(|it| it.name).collect();
        let set = levels(self.config, self.image);
        names.extend(
            set.into_iter().flat_map(|(it, _)| it).flat_map(BTreeMap::keys).map(|it| &**it),
        );
        names
            .into_iter()
            .map(|name| {
                let kind = table::find_prefixed(name).map(|it| it.config_type);
                let value = node_setting(self.config, self.image, name).value;
                let value = value.map(|it| normalised(kind, &it));
                self.setting(name, value, self.origins(name))
            })
            .collect()
    }

    fn setting(
        &self,
        name: &str,
        value: Option<Str>,
        synonyms: Vec<DescribeConfigsSynonym>,
    ) -> DescribeConfigsResourceResult {
        let def = table::find_prefixed(name);
        let kind = def.map(|it| it.config_type).or(is_rate(name).then_some(ConfigType::Long));
        let is_sensitive = is_secret(name);
        DescribeConfigsResourceResult {
            name: KStr::from(name),
            value: value.filter(|_| !is_sensitive).map(|it| KStr::from(&it)),
            // In Kafka, every setting with a listener prefix is read-only.
            read_only: !table::find_in_kafka(name).is_some_and(|it| it.is_dynamic)
                && !is_rate(name),
            config_source: first_source(&synonyms),
            is_sensitive,
            synonyms: if self.synonyms { synonyms } else { Vec::new() },
            config_type: kind.map_or(0, |it| it as i8),
            documentation: None,
            ..Default::default()
        }
    }

    /// Every level at which a setting of this node, or a synonym, has a value. Kafka leaves out everything before the
    /// first level with exactly this name.
    fn origins(&self, name: &str) -> Vec<DescribeConfigsSynonym> {
        let names = settings_family(name);
        let mut found = Vec::new();
        for (values, source) in levels(self.config, self.image) {
            for name in &names {
                if let Some(value) = values.and_then(|it| it.get(*name))
                    && has_effect(name, value, source)
                {
                    let shown = (!is_secret(name)).then(|| value.clone());
                    found.push(origin(name, shown, source));
                }
            }
        }
        for name in &names {
            if let Some(default) = table::find_in_kafka(name).and_then(|def| def.default) {
                found.push(origin(name, Some(Str::from(default)), ConfigSource::Default));
            }
        }
        let start = found.iter().position(|it| it.name == name).unwrap_or(found.len());
        found.split_off(start)
    }
}

fn node_id(name: &str) -> Result<i32, ApiError> {
    name.parse().map_err(|_| {
        let why = format!("Broker id must be an integer, but it is: {name}");
        ApiError::new(ErrorCode::InvalidRequest, why)
    })
}

fn first_source(synonyms: &[DescribeConfigsSynonym]) -> i8 {
    synonyms.first().map_or(ConfigSource::Default as i8, |it| it.source)
}

fn origin(name: &str, value: Option<Str>, source: ConfigSource) -> DescribeConfigsSynonym {
    DescribeConfigsSynonym {
        name: KStr::from(name),
        value: value.as_ref().map(KStr::from),
        source: source as i8,
        ..Default::default()
    }
}

/// A setting and its synonyms, in order of priority: the same value in other units, and for a listener's setting the
/// one for all listeners.
fn settings_family(name: &str) -> Vec<&str> {
    const FAMILIES: &[&[&str]] = &[
        &["log.roll.ms", "log.roll.hours"],
        &["log.roll.jitter.ms", "log.roll.jitter.hours"],
        &["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
    ];
    if let Some(family) = FAMILIES.iter().find(|it| it.contains(&name)) {
        return family.to_vec();
    }
    if name == "log.flush.interval.ms" {
        return vec![name, "log.flush.scheduler.interval.ms"];
    }
    let of_listener = name.strip_prefix("listener.name.").and_then(|it| it.split_once('.'));
    match of_listener {
        Some((_, base)) => vec![name, base],
        None => vec![name],
    }
}
