//! Clients that race for the same topics (`quorate-linearizability`), and their responses, by topic name.

use crate::trace::who;
use crate::world::{SimEvent, World};
use quorate_base::{NodeId, Prng, Time};
use quorate_linearizability as races;
use quorate_linearizability::{CheckResult, Input, Output, Topic};
use quorate_metadata::{ConfigResource, Image};
use quorate_node::RpcFailure;
use quorate_protocol::AnyResponse;
use std::collections::BTreeMap;
use std::time::Duration;

type Event = races::Event<Input, Output>;

/// How long the racers compete for the same names. This keeps a history short enough to check.
const GENERATION: Duration = Duration::from_secs(5);
/// The number of names in use at a time.
const NAMES: u64 = 2;

/// All racers, and all their responses.
#[derive(Debug, Default)]
pub struct Race {
    racers: BTreeMap<NodeId, Runner>,
    histories: BTreeMap<String, Vec<Event>>,
}

#[derive(Debug)]
struct Runner {
    racer: races::OpGenerator,
    prng: Prng,
    leader: Option<NodeId>,
    next_rpc: u64,
    doing: Option<Doing>,
}

#[derive(Debug)]
struct Doing {
    rpc: u64,
    /// The name, the request for it, and its start time; `None` while it looks for the leader.
    asked: Option<(String, Input, Time)>,
}

impl Race {
    /// Adds a racer.
    pub fn join(&mut self, id: NodeId, number: u32, seed: u64) {
        let (racer, prng) = (races::OpGenerator::new(number, seed), Prng::new(!seed));
        let runner = Runner { racer, prng, leader: None, next_rpc: 1, doing: None };
        self.racers.insert(id, runner);
    }

    /// Whether this id is a racer's.
    pub fn has(&self, id: NodeId) -> bool {
        self.racers.contains_key(&id)
    }

    /// The ids of all racers.
    pub fn ids(&self) -> impl Iterator<Item = &NodeId> {
        self.racers.keys()
    }

    /// Checks that the responses for each name fit into one order of events that ends in this state.
    pub fn check(&self, now: Time, committed: &Image) {
        let under_way =
            self.racers.values().filter_map(|runner| runner.doing.as_ref()?.asked.as_ref());
        let under_way: Vec<_> = under_way.collect();
        for (name, events) in &self.histories {
            let open = under_way.iter().filter(|(of, _, _)| of == name);
            let open =
                open.map(|(_, ask, since)| Event { since: *since, ask: *ask, outcome: None });
            let mut events: Vec<Event> = events.iter().cloned().chain(open).collect();
            let outcome = races::Outcome { at: now, by: None, told: described(committed, name) };
            events.push(Event { since: now, ask: Input::Describe, outcome: Some(outcome) });
            match races::check::<Topic>(&events) {
                CheckResult::Linearizable => {}
                CheckResult::Contradiction(why) => panic!("RACE: of topic {name}: {why}"),
                CheckResult::Unknown => {
                    panic!("RACE: {} events of {name} are too many", events.len())
                }
            }
        }
    }
}

fn described(image: &Image, name: &str) -> Output {
    let value = image.configs.value(&ConfigResource::topic(name), "retention.ms");
    match (image.topics.by_name(name), value) {
        (Some(_), Some(value)) => {
            Output::Shown { retention_ms: value.parse().expect("racers write numbers") }
        }
        (None, None) => Output::Missing,
        other => panic!("RACE: topic {name} and its setting do not belong together: {other:?}"),
    }
}

impl World {
    /// A racer chooses its next action.
    pub fn racer_turn(&mut self, id: NodeId) {
        let now = self.now;
        let controllers = self.members();
        let runner = self.race.racers.get_mut(&id).expect("a racer");
        let pause = Duration::from_millis(5 + runner.prng.below(200));
        let timeout = Duration::from_millis(200 + runner.prng.below(3000));
        let anyone = controllers[runner.prng.below(controllers.len() as u64) as usize];
        if runner.doing.is_none() {
            runner.next_rpc += 1;
            let rpc = runner.next_rpc;
            let (to, request, asked) = match runner.leader {
                None => (anyone, races::looking_for_the_leader(), None),
                Some(leader) => {
                    let generation = now.as_nanos() / GENERATION.as_nanos() as u64;
                    let name = format!("race-{generation}-{}", runner.prng.below(NAMES));
                    let ask = runner.racer.choose(&name);
                    // Any controller can describe topics.
                    let to = if ask == Input::Describe { anyone } else { leader };
                    (to, ask.request(&name), Some((name, ask, now)))
                }
            };
            runner.doing = Some(Doing { rpc, asked });
            self.call(id, rpc, to, &request, timeout);
        }
        self.schedule_in(pause, SimEvent::Racer(id));
    }

    /// A racer gets the outcome of its request, from that life of that controller.
    pub fn racer_answered(
        &mut self,
        id: NodeId,
        rpc: u64,
        (from, life): (NodeId, u64),
        result: Result<AnyResponse, RpcFailure>,
    ) {
        let now = self.now;
        let runner = self.race.racers.get_mut(&id).expect("a racer");
        let Some(doing) = runner.doing.take_if(|doing| doing.rpc == rpc) else { return };
        let Some((name, ask, since)) = doing.asked else {
            runner.leader = result.is_ok_and(|answer| races::is_leader(&answer)).then_some(from);
            return;
        };
        let told = result.ok().and_then(|answer| ask.told(&answer));
        match &told {
            Some(told) => runner.racer.told(&name, told),
            None => runner.leader = None,
        }
        self.trace.line(now, &who(id), &format!("{ask:?} {name}: {told:?} from c{from}"));
        let by = Some((u64::try_from(from.0).expect("an id") << 32) | life);
        let outcome = told.map(|told| races::Outcome { at: now, by, told });
        self.race.histories.entry(name).or_default().push(Event { since, ask, outcome });
    }
}
