//! The settings that the balancer reads, in the order of the reference page. Names without `quorate` are Cruise Control's.

use super::Chapter;
use crate::setting::{Limit, Setting, boolean, double, int, list, long, text};

/// All settings that the balancer reads, except those of TLS and SASL.
pub static BALANCER: &[Chapter] = &[
    Chapter { title: "Balancer: cluster and plans", settings: PLANS },
    Chapter { title: "Balancer: moves", settings: MOVES },
    Chapter { title: "Balancer: problems and repairs", settings: PROBLEMS },
    Chapter { title: "Balancer: REST API", settings: API },
];

const SHARE: Limit = Limit::Fraction(0.0, 1.0);

#[rustfmt::skip]
const PLANS: &[Setting] = &[
    list("bootstrap.servers").required().doc("Brokers of the cluster, as `host:port`. The balancer connects with `security.protocol`, `ssl.*` and `sasl.*`, like any client of Kafka."),
    text("capacity.config.file").doc("Disks, network and CPU of each broker, as Cruise Control's `capacity.json`. By default what the brokers report."),
    double("disk.capacity.threshold").default("0.8").limit(SHARE).doc("The largest share of a broker's disks that a plan uses."),
    double("cpu.capacity.threshold").default("0.7").limit(SHARE).doc("The largest share of a broker's CPUs that a plan uses."),
    double("network.inbound.capacity.threshold").default("0.8").limit(SHARE).doc("The largest share of a host's network that a plan uses, in each direction."),
    double("disk.balance.threshold").default("1.1").limit(Limit::Fraction(1.0, 10.0)).doc("How far brokers may be from their fair share: 1.1 allows 10 %."),
    int("max.replicas.per.broker").default("10000").at_least(1).doc("The most replicas that a plan puts on one broker."),
    text("topics.excluded.from.partition.movement").doc("A regular expression for topics that keep their places, unless a request has its own `excluded_topics`."),
    boolean("quorate.balancer.leader.in.evenly").default("false").doc("Small and large brokers get the same traffic from producers, as in Cruise Control. Otherwise they get it in proportion to their network."),
    boolean("quorate.balancer.predictive.enable").default("false").doc("Plans use the highest load of the next 24 hours instead of the present one."),
    long("quorate.balancer.measure.interval.ms").default("30000").at_least(1000).doc("How often the balancer measures the load and looks for problems."),
    int("quorate.balancer.cpu.exporter.port").between(1, 65_535).doc("The port of the brokers' Prometheus exporters, which report their CPU usage. Without it, the balancer uses the reports of Cruise Control's metrics reporter, if the brokers have it. Otherwise it estimates the usage from the traffic."),
];

#[rustfmt::skip]
const MOVES: &[Setting] = &[
    int("num.concurrent.partition.movements.per.broker").default("10").at_least(1).doc("Replicas that move to or from one broker at the same time."),
    int("num.concurrent.intra.broker.partition.movements").default("2").at_least(1).doc("Replicas that move between the disks of one broker at the same time."),
    int("num.concurrent.leader.movements").default("1000").at_least(1).doc("Leaders that change at the same time."),
    long("default.replication.throttle").at_least(1).doc("Bytes per second that moves may use on each broker."),
    long("quorate.balancer.send.limit.ms").default("3000").at_least(1000).doc("The balancer kills itself if it cannot send a request within this time. Use the same value on all balancers of a cluster."),
    long("quorate.balancer.take.over.ms").default("10000").at_least(1000).doc("Another balancer continues an operation if its owner is silent for this time."),
    long("quorate.balancer.dead.broker.ms").default("180000").at_least(0).doc("If a reassignment's target broker is down for this long, the balancer picks another. For the same time, plans let a broker keep its replicas, because it may be restarting."),
    long("quorate.balancer.stalled.ms").default("86400000").at_least(1000).doc("An operation fails if, for this time, no partition completes and the data that is left to copy does not shrink."),
];

#[rustfmt::skip]
const PROBLEMS: &[Setting] = &[
    list("anomaly.detection.goals").doc("Goals whose violation is a problem. By default those for racks, leaders of topics, replicas and disks."),
    int("self.healing.target.topic.replication.factor").between(1, 255).doc("A topic with another replication factor is a problem."),
    boolean("self.healing.enabled").default("false").doc("Whether the balancer repairs all kinds of problems. Otherwise it repairs only `demoted.broker`."),
    boolean("self.healing.KIND.enabled").doc("Whether it repairs one kind of problem, such as `broker.failure`. The guide page about the balancer lists the kinds; write them with dots."),
    long("KIND.self.healing.threshold.ms").at_least(0).doc("How long a problem of this kind must last before it is repaired. By default 30 minutes for `broker.failure`, 0 for `demoted.broker`, and 5 minutes for the others."),
    long("quorate.balancer.verify.interval.ms").at_least(10_000).doc("The balancer compares all replicas, each partition once in this time."),
    long("quorate.balancer.verify.throttle").default("50000000").at_least(1).doc("Bytes per second that it reads for this, from all brokers together."),
];

#[rustfmt::skip]
const API: &[Setting] = &[
    text("webserver.http.address").default("127.0.0.1").doc("The address on which the API listens."),
    int("webserver.http.port").default("9090").between(0, 65_535).doc("Its port. With 0, the system chooses one."),
    text("webserver.api.urlprefix").default("/kafkacruisecontrol/*").doc("The path before an endpoint's name."),
    // Strimzi's topic operator has a timeout of 60 s. Its cluster operator has none.
    long("webserver.request.maxBlockTimeMs").default("50000").at_least(0).doc("How long a response waits for its plan."),
    list("hard.goals").doc("A request that names goals must name these, unless it has `skip_hard_goal_check=true`. By default Cruise Control's seven."),
    boolean("webserver.ssl.enable").default("false").doc("Whether the API uses TLS. Its settings are Kafka's `ssl.*`, with `webserver.` before them."),
    boolean("webserver.security.enable").default("false").doc("Whether clients must log in."),
    text("webserver.auth.credentials.file").doc("The file with their users, passwords and roles."),
    boolean("two.step.verification.enabled").default("false").doc("Whether a request that changes something waits for a review."),
    long("two.step.purgatory.retention.time.ms").default("1209600000").at_least(0).doc("Such a request is deleted after this time."),
    int("two.step.purgatory.max.requests").default("25").at_least(0).doc("How many requests may wait for a review."),
    boolean("webserver.http.cors.enabled").default("false").doc("Whether responses have CORS headers, so that pages of another site can use the API."),
    text("webserver.http.cors.origin").default("*").doc("That site."),
    text("webserver.http.cors.allowmethods").default("OPTIONS,GET,POST").doc("The methods that its pages may use."),
    text("webserver.http.cors.exposeheaders").default("User-Task-ID").doc("The headers that its pages may read."),
    text("quorate.http.listener").doc("Address of the balancer's `/metrics` page, as `host:port`."),
];
