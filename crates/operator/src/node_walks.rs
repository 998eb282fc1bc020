//! Random walks through the life of one broker's pod, file and claim. The planner's walks take on trust what this crate concludes from
//! such objects. These walks compare those conclusions with what the broker's process really has.

use crate::claims::{self, Claims};
use crate::manifests::ClusterSpec;
use crate::manifests::tests::with_cluster;
use crate::node_files::{self, Files};
use crate::pods::is_ready;
use crate::properties::BOOTSTRAP;
use crate::security::{AUTHORIZER, has_authorizer};
use crate::specs::{is_dynamic, settings};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use quorate_base::{NodeId, Prng};
use quorate_reconciler::{Adoption, AdoptionPhase, Founding, NodePool, Observed};
use serde_json::{Value, from_value, json};
use std::collections::{BTreeMap, BTreeSet};

const BROKER: NodeId = NodeId(0);
const NAME: &str = "my-b-0";
/// Only the last one needs a restart.
const SETTINGS: [&str; 3] =
    ["min.insync.replicas", "log.retention.ms", "group.initial.rebalance.delay.ms"];
const WALKS: u64 = 60;
const STEPS: usize = 40;

#[derive(Clone, Copy, Debug)]
enum Step {
    /// `None` removes the setting.
    Set(&'static str, Option<u64>),
    CheckAcls(bool),
    /// Puts a controller into this pool, or into none.
    Move(NodeId, Option<&'static str>),
    DeleteFile,
    DeleteClaim,
    DeleteQueue,
    DeleteStatus,
    /// The new `Kafka` resource has another uid, no status and no queue.
    CreateKafkaAgain,
    Crash,
    Start,
    WriteStatus,
    /// The operator replaces the pod, or writes what it lacks.
    Operate,
}

impl Step {
    fn random(random: &mut Prng) -> Step {
        let mut index = |count: usize| random.below(count as u64) as usize;
        let all = [
            Step::Set(SETTINGS[index(3)], [None, Some(1), Some(2)][index(3)]),
            Step::CheckAcls(index(2) == 0),
            Step::Move(NodeId([1, 2, 3][index(3)]), [None, Some("c"), Some("d")][index(3)]),
            Step::DeleteFile,
            Step::DeleteClaim,
            Step::DeleteQueue,
            Step::DeleteStatus,
            Step::CreateKafkaAgain,
            Step::Crash,
            Step::Start,
            Step::Start,
            Step::WriteStatus,
            Step::Operate,
            Step::Operate,
        ];
        all[index(all.len())]
    }
}

#[derive(Clone)]
struct World<'a> {
    /// Has the parts that no step changes.
    first: &'a ClusterSpec<'a>,
    kafka: Value,
    seen: Observed,
    uid: String,
    formatted_id: Option<String>,
    pod: Pod,
    files: Files,
    claims: Claims,
    /// The file that the running process has read.
    started_with: Option<String>,
    /// Whether the pod has mounted a volume, and whether its claim was deleted since.
    has_lost_claim: Option<bool>,
    /// The number of the step.
    second: i64,
}

fn parse(file: &str) -> BTreeMap<&str, &str> {
    file.lines().filter_map(|it| it.split_once('=')).collect()
}

impl<'a> World<'a> {
    fn new(first: &'a ClusterSpec<'a>, [is_adopted, is_restored]: [bool; 2]) -> World<'a> {
        let mut seen = first.seen.clone();
        seen.pools.insert("d".to_owned(), NodePool::default());
        seen.queue.shapes.insert("d".to_owned(), seen.queue.shapes["c"].clone());
        seen.queue.founding = Founding::Done;
        seen.queue.adoption = is_adopted.then(|| Adoption {
            cluster_id: "from-strimzi".to_owned(),
            static_voters: BTreeSet::new(),
            phase: AdoptionPhase::Adopted,
        });
        let mut world = World {
            first,
            kafka: first.kafka.clone(),
            seen,
            uid: first.uid.to_owned(),
            formatted_id: None,
            pod: Pod::default(),
            files: Files::new(),
            claims: Claims::new(),
            started_with: None,
            has_lost_claim: None,
            second: 0,
        };
        world.write(world.spec().node(BROKER).unwrap());
        if is_restored {
            // The pod was created before the operator saw the claim with the id.
            let early =
                ClusterSpec { formatted_id: Some("wrong"), seen: first.seen, ..world.spec() };
            world.write(early.node(BROKER).unwrap());
        }
        if is_adopted {
            world.claims.values_mut().for_each(|it| it.metadata.annotations = None);
        }
        world.formatted_id = world.spec().id_of_claims(&world.claims);
        world
    }

    fn spec(&self) -> ClusterSpec<'_> {
        let (kafka, seen, uid) = (&self.kafka, &self.seen, self.uid.as_str());
        let formatted_id = self.formatted_id.as_deref();
        ClusterSpec { kafka, seen, uid, formatted_id, ..self.first.clone() }
    }

    fn write(&mut self, objects: Vec<Value>) {
        for mut object in objects {
            object["metadata"]["creationTimestamp"] = json!(self.now());
            object["status"] = json!({ "phase": "Pending" });
            let name = object["metadata"]["name"].as_str().unwrap().to_owned();
            match object["kind"].as_str().unwrap() {
                "ConfigMap" => self.files.extend(node_files::read(&[from_value(object).unwrap()])),
                "Pod" => {
                    (self.pod, self.started_with, self.has_lost_claim) =
                        (from_value(object).unwrap(), None, None)
                }
                _ => drop(self.claims.entry(name).or_insert(from_value(object).unwrap())),
            }
        }
    }

    fn now(&self) -> Time {
        Time(Timestamp::from_second(self.second).unwrap())
    }

    fn missing(&self) -> Vec<Value> {
        self.spec().missing_objects(BROKER, &self.pod, &self.files, &self.claims)
    }

    fn take(&mut self, step: Step) {
        self.second += 1;
        match step {
            Step::Set(name, Some(value)) => self.kafka["kafka"]["config"][name] = json!(value),
            Step::Set(name, None) => {
                self.kafka["kafka"]["config"].as_object_mut().unwrap().remove(name);
            }
            Step::CheckAcls(checks) => {
                self.kafka["kafka"]["authorization"] =
                    json!(checks.then(|| json!({ "type": "simple" })));
            }
            Step::Move(id, pool) => {
                for (name, it) in &mut self.seen.pools {
                    it.status.node_ids.remove(&id);
                    it.status.node_ids.extend((pool == Some(name)).then_some(id));
                }
            }
            Step::DeleteFile => self.files.clear(),
            Step::DeleteClaim => {
                self.claims.clear();
                self.has_lost_claim = self.has_lost_claim.map(|_| true);
            }
            Step::DeleteQueue => self.seen.queue.adoption = None,
            Step::DeleteStatus => self.seen.strimzi.cluster_id = None,
            Step::CreateKafkaAgain => {
                self.uid.push('1');
                (self.seen.queue.adoption, self.seen.strimzi.cluster_id) = (None, None);
            }
            Step::Crash => {
                self.pod.status.iter_mut().for_each(|it| it.conditions = None);
                self.started_with = None;
            }
            Step::Start
                if self.files.is_empty() || self.claims.is_empty() || !self.can_format() => {}
            Step::Start => {
                let (now, status) = (self.now(), self.pod.status.get_or_insert_default());
                status.conditions =
                    from_value(json!([{ "type": "Ready", "status": "True" }])).unwrap();
                status.start_time.get_or_insert(now);
                status.phase = Some("Running".to_owned());
                self.has_lost_claim.get_or_insert(false);
                self.started_with.get_or_insert(self.files[NAME].clone());
            }
            Step::WriteStatus => {
                self.seen.strimzi.cluster_id =
                    from_value(self.spec().status()["clusterId"].take()).unwrap();
            }
            Step::Operate if self.spec().is_current(BROKER, &self.pod) => {
                self.write(self.missing());
            }
            Step::Operate => self.write(self.spec().node(BROKER).unwrap()),
        }
        self.formatted_id = self.spec().id_of_claims(&self.claims);
    }

    /// The command fails on a volume of another cluster.
    fn can_format(&self) -> bool {
        json!(self.pod)["spec"]["initContainers"].to_string().contains(&self.spec().cluster_id())
    }

    /// Whether any object still has the cluster id.
    fn has_id(&self) -> bool {
        self.seen.queue.adoption.is_some()
            || self.formatted_id.is_some()
            || self.seen.strimzi.cluster_id.is_some()
    }

    /// The rules for a file that the process has read, or would read at its next start.
    fn check_file(&self, file: &str) -> Result<(), String> {
        let (spec, file) = (self.spec(), parse(file));
        for (pool, id) in spec.known_controllers(&self.pod).unwrap() {
            if !file[BOOTSTRAP].contains(&format!("my-{pool}-{id}.")) {
                return Err(format!("the pod remembers controller {id}, but its file lacks it"));
            }
        }
        let lacks = has_authorizer(&self.kafka) && !file.contains_key(AUTHORIZER);
        if lacks && !spec.lacks_authorizer(&self.pod, &self.files) {
            return Err("the operator overlooks that the broker checks no ACLs".to_owned());
        }
        if !spec.is_current(BROKER, &self.pod) {
            return Ok(());
        }
        let (users, roles) = (settings(&self.kafka), self.seen.roles(BROKER).unwrap());
        let wanted = spec.properties(BROKER, NAME, roles, &self.seen.volumes(BROKER));
        // Kafka's metadata overrides a dynamic setting.
        let counts =
            |name: &&str| *name != BOOTSTRAP && !(is_dynamic(name) && users.contains_key(*name));
        let mut names =
            wanted.keys().map(String::as_str).chain(file.keys().copied()).filter(counts);
        match names.find(|it| file.get(it).copied() != wanted.get(*it).map(String::as_str)) {
            Some(name) => Err(format!("the pod counts as current, but {name} is out of date")),
            None if spec.lacks_authorizer(&self.pod, &self.files) => {
                Err("brokers would wait for a restart that never comes".to_owned())
            }
            None => Ok(()),
        }
    }

    fn check(&self, step: Step, cluster_id: &str) -> Result<(), String> {
        let mut files = self.files.get(NAME).into_iter().chain(&self.started_with);
        files.try_for_each(|it| self.check_file(it))?;
        if claims::replaced(&self.pod, &self.claims).is_empty()
            == (self.has_lost_claim == Some(true))
        {
            return Err(
                "the operator is wrong about whether a restart erases the volume".to_owned()
            );
        }
        if self.spec().cluster_id() != cluster_id {
            return Err("the cluster has another id".to_owned());
        }
        if !matches!(step, Step::Operate) {
            return Ok(());
        }
        if !self.spec().is_current(BROKER, &self.pod) || !self.missing().is_empty() {
            return Err("the operator would repeat its change".to_owned());
        }
        if is_ready(&self.pod) {
            return Ok(());
        }
        let Some(file) =
            self.files.get(NAME).filter(|_| !self.claims.is_empty() && self.can_format())
        else {
            return Err("the pod cannot start".to_owned());
        };
        let (file, users) = (parse(file), settings(&self.kafka));
        match SETTINGS.iter().find(|it| file.get(*it).is_some_and(|value| users[**it] != *value)) {
            Some(name) => Err(format!("the pod would start with an old value of {name}")),
            None => Ok(()),
        }
    }
}

#[test]
fn conclusions_agree_with_what_the_process_has() {
    let walk = |first: &ClusterSpec<'_>, seed: u64| {
        let (mut random, mut world) =
            (Prng::new(seed), World::new(first, [2, 3].map(|it| seed.is_multiple_of(it))));
        let (cluster_id, mut story) = (world.spec().cluster_id(), Vec::new());
        for _ in 0..STEPS {
            let (step, mut next) = (Step::random(&mut random), world.clone());
            next.take(step);
            // No operator can know an id that is nowhere.
            if next.has_id() {
                world = next;
                story.push(step);
                assert_eq!(world.check(step, &cluster_id), Ok(()), "walk {seed}: {story:?}");
            }
        }
    };
    with_cluster(|_, _| {}, |first| (0..WALKS).for_each(|seed| walk(first, seed)));
}
