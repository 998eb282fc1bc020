//! The settings that a Quorate controller reads, in the order of the reference page.

use crate::setting::{Limit, Setting, boolean, class, double, int, list, long, password, text};

/// A part of the reference page.
pub struct Chapter {
    /// Its heading.
    pub title: &'static str,
    /// Its settings.
    pub settings: &'static [Setting],
}

/// All settings that a controller reads.
pub static CHAPTERS: &[Chapter] = &[
    Chapter { title: "Node and listeners", settings: NODE },
    Chapter { title: "Quorum", settings: QUORUM },
    Chapter { title: "Metadata log and snapshots", settings: LOG },
    Chapter { title: "Brokers and leaders", settings: BROKERS },
    Chapter { title: "Defaults for topics", settings: TOPICS },
    Chapter { title: "Network", settings: NETWORK },
    Chapter { title: "Security", settings: SECURITY },
    Chapter { title: "Migration from ZooKeeper", settings: ZOOKEEPER },
    Chapter { title: "Quorate's own", settings: QUORATE },
];

#[rustfmt::skip]
const NODE: &[Setting] = &[
    list("process.roles").required().doc("`controller`, or `broker,controller` for a combined node, on which Quorate also runs Apache Kafka's broker."),
    int("node.id").at_least(0).required().doc("This node's id, unique among all controllers and brokers of the cluster. `broker.id` is used if it is missing. On a combined node it is the broker's, and the controller's is 10000 higher."),
    list("listeners").default("PLAINTEXT://:9092").required().dynamic().doc("The addresses on which this controller listens, as `NAME://host:port`. Each name must be in `controller.listener.names`. An empty host means all interfaces; with port 0 the system chooses one."),
    list("advertised.listeners").doc("The addresses that other nodes use, in the same form, for the given listeners. The others advertise their own address, or this machine's canonical name if they listen on all interfaces."),
    list("controller.listener.names").required().doc("Names of the listeners that controllers use. Controllers connect to each other on the first one."),
    text("listener.security.protocol.map").default("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT").dynamic().doc("The protocol of each listener, as `NAME:PROTOCOL`: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. Without this setting, a listener that is named like a protocol uses it, and every other one uses PLAINTEXT."),
    list("log.dirs").doc("Log directories; the metadata log is in the first one, unless `metadata.log.dir` is set. If it is missing, `log.dir` is used."),
    list("log.dir").default("/tmp/kafka-logs").doc("Log directories if `log.dirs` is missing."),
    text("metadata.log.dir").doc("Directory of the metadata log. By default the first of `log.dirs`. On a combined node it is the controller's and outside `log.dirs`: by default the first one's name with `-controller` appended."),
];

#[rustfmt::skip]
const QUORUM: &[Setting] = &[
    list("controller.quorum.voters").default("").doc("The voters of a static quorum (`kraft.version` 0), as `id@host:port`; must contain this node. Leave it out for a dynamic quorum."),
    list("controller.quorum.bootstrap.servers").default("").doc("Addresses of controllers of a dynamic quorum (`kraft.version` 1), as `host:port`. Names are resolved again on each attempt."),
    int("controller.quorum.election.timeout.ms").default("1000").at_least(0).doc("How long a candidate waits for votes before it tries again. A controller does not start with less than 10."),
    int("controller.quorum.election.backoff.max.ms").default("1000").at_least(0).doc("Upper limit of the random wait after a lost election."),
    int("controller.quorum.fetch.timeout.ms").default("2000").at_least(0).doc("A follower without a successful fetch for this long starts an election. A leader without fetches from a majority for one and a half times this long resigns. A controller does not start with less than 1000."),
    int("controller.quorum.request.timeout.ms").default("2000").at_least(0).doc("How long another controller may take to respond. A controller does not start with less than 100."),
    int("controller.quorum.retry.backoff.ms").default("20").at_least(0).doc("Wait before a failed request to another controller is sent again."),
    int("controller.quorum.append.linger.ms").default("25").at_least(0).doc("Accepted for compatibility. Quorate never waits to fill a batch: records that arrive during a sync go into the next one."),
    int("controller.quorum.fetch.max.bytes").default("1048576").at_least(1).doc("About how many bytes this node requests in one fetch of the metadata log."),
    int("controller.quorum.fetch.snapshot.max.bytes").default("1048576").at_least(1).doc("How many bytes this node requests in one fetch of a snapshot."),
    boolean("controller.quorum.auto.join.enable").default("false").doc("Whether this controller joins the voters of a dynamic quorum automatically."),
];

#[rustfmt::skip]
const LOG: &[Setting] = &[
    int("metadata.log.segment.bytes").default("1073741824").at_least(8_388_608).doc("Size at which a new segment of the metadata log is started. On a small disk, Quorate starts one after a sixteenth of the space."),
    int("internal.metadata.log.segment.bytes").at_least(1).internal().doc("Like `metadata.log.segment.bytes`, but without its lower limit; for tests."),
    long("metadata.log.segment.ms").default("604800000").at_least(1).doc("Age at which a new segment is started."),
    long("metadata.log.max.record.bytes.between.snapshots").default("20971520").at_least(1).doc("Bytes of new records after which a snapshot is written."),
    long("metadata.log.max.snapshot.interval.ms").default("3600000").at_least(0).doc("Longest time between snapshots while there are new records. 0: only by bytes."),
    long("metadata.max.retention.bytes").default("104857600").doc("If log and snapshots are larger than this in total, the oldest ones that a newer snapshot replaces are deleted. Negative: no limit."),
    long("metadata.max.retention.ms").default("604800000").doc("Segments and snapshots that are older than this, and that a newer snapshot replaces, are deleted. Negative: no limit."),
    long("quorate.metadata.min.retention.ms").default("60000").at_least(0).not_in_kafka().doc("The records before a snapshot are kept for this long, unless the disk is nearly full. So a broker or a backup that lags a little needs no snapshot."),
    int("metadata.max.idle.interval.ms").default("500").at_least(0).doc("An idle active controller appends a no-op record this often, which makes lag visible. 0: never."),
];

#[rustfmt::skip]
const BROKERS: &[Setting] = &[
    int("broker.session.timeout.ms").default("9000").at_least(1).doc("A broker without a heartbeat for this long is fenced. A controller does not start with less than 100."),
    int("broker.heartbeat.interval.ms").default("2000").at_least(1).doc("How often brokers are expected to send heartbeats."),
    boolean("unclean.leader.election.enable").default("false").dynamic().doc("Whether an out-of-sync replica may become leader if no other is alive. Topics can override it."),
    long("unclean.leader.election.interval.ms").default("300000").at_least(1).internal().doc("How often partitions without a leader are checked, if they allow unclean leaders."),
    boolean("auto.leader.rebalance.enable").default("true").doc("Whether leadership returns to the preferred replica automatically."),
    long("leader.imbalance.check.interval.seconds").default("300").at_least(1).doc("How often partitions are checked for that."),
    int("controller.quota.window.num").default("11").at_least(1).doc("A client with a `controller_mutation_rate` may use this many windows of it at once."),
    int("controller.quota.window.size.seconds").default("1").at_least(1).doc("Length of such a window."),
    boolean("unstable.feature.versions.enable").default("false").internal().doc("Whether feature levels that are not ready for production may be set on a running cluster. For tests."),
];

#[rustfmt::skip]
const TOPICS: &[Setting] = &[
    int("num.partitions").default("1").at_least(1).doc("Partitions of a new topic without a given number."),
    int("default.replication.factor").default("1").between(1, 32_767).doc("Replicas of a new topic without a given number."),
    int("min.insync.replicas").default("1").at_least(1).dynamic().doc("Default of the topic setting of the same name."),
    text("compression.type").default("producer").one_of(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]).dynamic().doc("Default of the topic setting of the same name."),
    int("compression.gzip.level").default("-1").between(-1, 9).dynamic().doc("Default of the topic setting of the same name."),
    int("compression.lz4.level").default("9").between(1, 17).dynamic().doc("Default of the topic setting of the same name."),
    int("compression.zstd.level").default("3").between(-131_072, 22).dynamic().doc("Default of the topic setting of the same name."),
    int("message.max.bytes").default("1048588").at_least(0).dynamic().doc("Default of the topic setting `max.message.bytes`."),
    list("log.cleanup.policy").default("delete").dynamic().doc("Default of the topic setting `cleanup.policy`."),
    long("log.retention.bytes").default("-1").dynamic().doc("Default of the topic setting `retention.bytes`."),
    long("log.retention.ms").dynamic().doc("Default of the topic setting `retention.ms`."),
    int("log.retention.minutes").doc("The same in minutes, if `log.retention.ms` is missing."),
    int("log.retention.hours").default("168").doc("The same in hours, if `log.retention.minutes` is missing too."),
    int("log.segment.bytes").default("1073741824").at_least(1_048_576).dynamic().doc("Default of the topic setting `segment.bytes`."),
    long("log.roll.ms").at_least(1).dynamic().doc("Default of the topic setting `segment.ms`."),
    int("log.roll.hours").default("168").at_least(1).doc("The same in hours, if `log.roll.ms` is missing."),
    long("log.roll.jitter.ms").at_least(0).dynamic().doc("Default of the topic setting `segment.jitter.ms`."),
    int("log.roll.jitter.hours").default("0").at_least(0).doc("The same in hours, if `log.roll.jitter.ms` is missing."),
    int("log.index.size.max.bytes").default("10485760").at_least(4).dynamic().doc("Default of the topic setting `segment.index.bytes`."),
    int("log.index.interval.bytes").default("4096").at_least(0).dynamic().doc("Default of the topic setting `index.interval.bytes`."),
    long("log.flush.interval.messages").default("9223372036854775807").at_least(1).dynamic().doc("Default of the topic setting `flush.messages`."),
    long("log.flush.interval.ms").at_least(0).dynamic().doc("Default of the topic setting `flush.ms`."),
    long("log.flush.scheduler.interval.ms").default("9223372036854775807").at_least(0).doc("The same, if `log.flush.interval.ms` is missing."),
    long("log.cleaner.delete.retention.ms").default("86400000").at_least(0).dynamic().doc("Default of the topic setting `delete.retention.ms`."),
    long("log.cleaner.min.compaction.lag.ms").default("0").at_least(0).dynamic().doc("Default of the topic setting `min.compaction.lag.ms`."),
    long("log.cleaner.max.compaction.lag.ms").default("9223372036854775807").at_least(1).dynamic().doc("Default of the topic setting `max.compaction.lag.ms`."),
    double("log.cleaner.min.cleanable.ratio").default("0.5").limit(Limit::Fraction(0.0, 1.0)).dynamic().doc("Default of the topic setting `min.cleanable.dirty.ratio`."),
    long("log.segment.delete.delay.ms").default("60000").at_least(0).dynamic().doc("Default of the topic setting `file.delete.delay.ms`."),
    boolean("log.preallocate").default("false").dynamic().doc("Default of the topic setting `preallocate`."),
    text("log.message.timestamp.type").default("CreateTime").one_of(&["CreateTime", "LogAppendTime"]).dynamic().doc("Default of the topic setting `message.timestamp.type`."),
    long("log.message.timestamp.before.max.ms").default("9223372036854775807").at_least(0).dynamic().doc("Default of the topic setting `message.timestamp.before.max.ms`."),
    long("log.message.timestamp.after.max.ms").default("3600000").at_least(0).dynamic().doc("Default of the topic setting `message.timestamp.after.max.ms`."),
    long("log.local.retention.bytes").default("-2").at_least(-2).dynamic().doc("Default of the topic setting `local.retention.bytes`."),
    long("log.local.retention.ms").default("-2").at_least(-2).dynamic().doc("Default of the topic setting `local.retention.ms`."),
    boolean("delete.topic.enable").default("true").doc("Whether topics may be deleted."),
    boolean("remote.log.storage.system.enable").default("false").doc("Whether topics may keep old segments in remote storage (`remote.storage.enable`). Use the brokers' value."),
    class("create.topic.policy.class.name").doc("Not supported: Quorate cannot run Java classes."),
    class("alter.config.policy.class.name").doc("Not supported: Quorate cannot run Java classes."),
];

#[rustfmt::skip]
const NETWORK: &[Setting] = &[
    int("socket.request.max.bytes").default("104857600").at_least(1).doc("Largest request. A larger one closes its connection. Memory is allocated only as bytes arrive. A controller does not start with less than 1024."),
    long("queued.max.request.bytes").default("-1").doc("Memory for requests above 16 KiB on all connections, from their first bytes until the response. A connection that needs more is closed. Unauthenticated clients at unknown addresses share half of it, and one address gets half of that. A quarter is reserved for the quorum. Parsed requests have the same limit again, and so have unread responses. The responses to brokers may use half of the quorum's part. All addresses of a user count as one, except for the cluster's nodes. If it is not above 0, the limit is 100 MiB, or the size of the largest request if that is larger. A controller does not start with less than 1 MiB, unless the largest request is smaller."),
    int("socket.receive.buffer.bytes").default("102400").doc("Size of the system's receive buffer for each accepted connection. With -1, the system may grow it to many megabytes."),
    int("socket.send.buffer.bytes").default("102400").doc("Size of the system's send buffer for each accepted connection. It limits how fast a distant follower catches up. With -1, the system may grow it to many megabytes."),
    int("socket.listen.backlog.size").default("50").at_least(1).doc("Number of connections that the system queues before they are accepted, at least 1,024."),
    long("connections.max.idle.ms").default("600000").doc("A connection without a request for this long is closed. Negative: never. A controller does not start with 0 to 999."),
    int("max.connections").default("2147483647").at_least(0).dynamic().doc("Open connections. At the limit, a new connection replaces an idle one. If its address has few connections, it can also replace one of the address or user that has the most. Otherwise it is closed at once. Never more than 20,000, or than the process may open files, less 256 for itself. `kafka-configs` changes it without a restart; its value leaves each address 64 connections, and 8 more for each broker and controller. A controller does not start with less than 16 in its file."),
    int("max.connections.per.ip").default("2147483647").at_least(0).dynamic().doc("The same for one address, which never gets more than half of all connections. `kafka-configs` changes it as well. A controller does not start with less than 4 in its file, unless it has overrides."),
    text("max.connections.per.ip.overrides").default("").dynamic().doc("Limits of single addresses instead of `max.connections.per.ip`, as `address:count`, separated by commas. Host names are not possible."),
    long("socket.connection.setup.timeout.ms").default("10000").at_least(1).doc("How long connecting to another controller may take (never longer than its request may)."),
];

#[rustfmt::skip]
const SECURITY: &[Setting] = &[
    text("authorizer.class.name").default("").doc("Empty (every operation is allowed) or `org.apache.kafka.metadata.authorizer.StandardAuthorizer`, whose rules Quorate implements itself."),
    text("super.users").default("").not_in_kafka().doc("Principals that may do everything, as `User:name`, separated by semicolons. Unauthenticated connections are `User:ANONYMOUS`."),
    boolean("allow.everyone.if.no.acl.found").default("false").not_in_kafka().doc("Whether an operation is allowed on a resource without any ACL."),
    class("principal.builder.class").default("org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder").dynamic().doc("Only Kafka's default is possible: Quorate cannot run Java classes."),
    class("client.quota.callback.class").doc("Not supported: Quorate cannot run Java classes."),
    list("config.providers").default("").dynamic().doc("Must be empty: values such as `${file:…}` are not resolved."),
    text("ssl.keystore.type").default("JKS").dynamic().doc("Format of the key store: `JKS` (also accepts a PKCS#12 store), `PKCS12` or `PEM`. All `ssl.*` and `sasl.*` settings may be given for one listener only, as `listener.name.<name>.<setting>`."),
    text("ssl.keystore.location").dynamic().doc("File with this node's private key and certificates. Reloaded when it changes."),
    password("ssl.keystore.password").dynamic().doc("Password of the key store."),
    password("ssl.keystore.certificate.chain").dynamic().doc("The certificates as PEM text, instead of a file."),
    password("ssl.keystore.key").dynamic().doc("The private key as PEM text (PKCS#8), instead of a file."),
    password("ssl.key.password").dynamic().doc("Password of the private key, if it has its own."),
    text("ssl.truststore.type").default("JKS").dynamic().doc("Format of the trust store: `JKS`, `PKCS12` or `PEM`."),
    text("ssl.truststore.location").dynamic().doc("File with the trusted certificates. There is no default: without it, no certificate of another node can be verified. Reloaded when it changes."),
    password("ssl.truststore.password").dynamic().doc("Password of the trust store."),
    password("ssl.truststore.certificates").dynamic().doc("The trusted certificates as PEM text, instead of a file."),
    text("ssl.client.auth").default("none").one_of(&["none", "requested", "required"]).dynamic().doc("Whether clients need a certificate. For SASL_SSL, it counts only with the prefix of the listener."),
    list("ssl.enabled.protocols").default("TLSv1.2,TLSv1.3").dynamic().doc("Versions of TLS; older ones are not supported."),
    list("ssl.cipher.suites").default("").dynamic().doc("Cipher suites by their standard names; empty for all supported ones. Unsupported names are ignored. If no supported name is left, the node does not start."),
    text("ssl.endpoint.identification.algorithm").default("https").dynamic().doc("`https`: the certificate of another controller must contain the name that was used to connect. Empty: any name."),
    text("ssl.principal.mapping.rules").default("DEFAULT").doc("Converts the subject of a client's certificate to the name of its principal: `RULE:pattern/replacement/[L|U]` or `DEFAULT`, separated by commas. If no rule matches, authentication fails. Patterns support neither look-around nor back-references."),
    list("sasl.enabled.mechanisms").default("GSSAPI").dynamic().doc("Mechanisms of SASL listeners: `PLAIN`, `SCRAM-SHA-256`, `SCRAM-SHA-512`, `OAUTHBEARER`, `GSSAPI` (Kerberos)."),
    text("sasl.mechanism.controller.protocol").default("GSSAPI").doc("The mechanism with which this node logs in to other controllers, as above. Unlike in Kafka, SCRAM is possible: until the quorum is running, credentials come from the local snapshot and log."),
    password("sasl.jaas.config").dynamic().doc("Login module: `username` and `password` for connecting to other controllers; `user_NAME=\"PASSWORD\"` for the users of PLAIN; `useKeyTab=true`, `keyTab` and `principal` for GSSAPI. As `listener.name.<name>.<mechanism>.sasl.jaas.config` for each mechanism, or once for all."),
    int("sasl.server.max.receive.size").default("524288").at_least(0).doc("Largest request before authentication. A controller with SASL does not start with less than 512."),
    long("connections.max.reauth.ms").default("0").at_least(0).doc("Lifetime of SASL sessions. A client that has not authenticated again by then is disconnected. 0: as long as the connection (or the token) lasts. Other values must be at least 100."),
    int("connection.failed.authentication.delay.ms").default("100").at_least(0).doc("How long a connection stays open after its authentication failed."),
    text("sasl.kerberos.service.name").dynamic().doc("With GSSAPI, this node asks for tickets for `NAME/HOST` to log in to other controllers; by default `serviceName` of the login module."),
    list("sasl.kerberos.principal.to.local.rules").default("DEFAULT").dynamic().doc("Converts a Kerberos principal to the name of a user: `RULE:[n:format](filter)s/pattern/replacement/` with an optional `g` and `/L` or `/U`, or `DEFAULT` (the first component, for the default realm). If no rule matches, authentication fails. Patterns support neither look-around nor back-references."),
    double("sasl.kerberos.ticket.renew.window.factor").default("0.8").dynamic().doc("This node gets a new Kerberos ticket after this part of the old one's lifetime."),
    text("sasl.oauthbearer.jwks.endpoint.url").doc("Source of the keys that verify tokens: `file:` or `http(s):`. Required for OAUTHBEARER: unverified tokens are never accepted."),
    long("sasl.oauthbearer.jwks.endpoint.refresh.ms").default("3600000").at_least(0).doc("How often the keys are fetched again: at least once a minute, and from a file every ten seconds. So `safe-to-stop` knows whether a restart would find them."),
    list("sasl.oauthbearer.expected.audience").default("").doc("A token must be for one of these audiences. If there are none, it must name no audience."),
    boolean("sasl.oauthbearer.allow.unverified.audience").default("false").doc("Without expected audiences, accept tokens for any audience, also those for other applications."),
    text("sasl.oauthbearer.expected.issuer").doc("A token must be from this issuer."),
    int("sasl.oauthbearer.clock.skew.seconds").default("30").at_least(0).doc("How far clocks may differ when a token's times are checked."),
    text("sasl.oauthbearer.sub.claim.name").default("sub").doc("The claim with the name of the principal."),
    text("sasl.oauthbearer.token.endpoint.url").doc("Source of this node's own token for connecting to other controllers: a file (`file:`) with the token, or an endpoint (`http(s):`) that issues one for the client's id and secret."),
    text("sasl.oauthbearer.client.credentials.client.id").doc("This node's id at the token endpoint; by default `clientId` of the login module."),
    password("sasl.oauthbearer.client.credentials.client.secret").doc("Its secret; by default `clientSecret` of the login module."),
    text("sasl.oauthbearer.scope").doc("The requested scope of the token; by default `scope` of the login module."),
    password("delegation.token.secret.key").doc("Key that signs delegation tokens. Without it, tokens are disabled. Must be the same on all nodes. The old name `delegation.token.master.key` works too."),
    long("delegation.token.max.lifetime.ms").default("604800000").at_least(1).doc("Longest lifetime of a token, including renewals."),
    long("delegation.token.expiry.time.ms").default("86400000").at_least(1).doc("Lifetime of a token without renewal."),
    long("delegation.token.expiry.check.interval.ms").default("3600000").at_least(1).doc("How often expired tokens are removed."),
];

/// Kafka 4 does not define these any more.
#[rustfmt::skip]
const ZOOKEEPER: &[Setting] = &[
    boolean("zookeeper.metadata.migration.enable").default("false").not_in_kafka().doc("Whether this controller migrates a cluster from ZooKeeper. It must be set from the first start of the quorum. The controller then connects to brokers in ZooKeeper mode as they do to each other: with `inter.broker.listener.name` or `security.inter.broker.protocol`, and `sasl.mechanism.inter.broker.protocol`. It connects to ZooKeeper as they do too: with `zookeeper.ssl.*`, `zookeeper.set.acl`, and the section `Client` of the JAAS file in `KAFKA_OPTS`. The Java properties `zookeeper.sasl.client` and `zookeeper.sasl.clientconfig` belong in `KAFKA_OPTS` too, not in this file."),
    text("zookeeper.connect").not_in_kafka().doc("ZooKeeper's addresses and the chroot, as on the brokers. Only used during a migration."),
    int("zookeeper.session.timeout.ms").default("18000").at_least(1).not_in_kafka().doc("The timeout of the session with ZooKeeper. Only used during a migration."),
    password("password.encoder.secret").not_in_kafka().doc("The brokers' secret for the passwords in their dynamic settings in ZooKeeper. Only used during a migration."),
    boolean("zookeeper.set.acl").default("false").checked_on_use().not_in_kafka().doc("Whether only the controller's login may change the znodes that it creates. Only used during a migration."),
    boolean("zookeeper.ssl.client.enable").default("false").checked_on_use().not_in_kafka().doc("Whether the connection to ZooKeeper uses TLS. The other `zookeeper.ssl.*` settings need this. Only used during a migration."),
    text("zookeeper.ssl.keystore.location").checked_on_use().not_in_kafka().doc("File with the private key and certificates that the controller shows to ZooKeeper. Only used during a migration."),
    password("zookeeper.ssl.keystore.password").checked_on_use().not_in_kafka().doc("Password of that key store, and of its key. Only used during a migration."),
    text("zookeeper.ssl.keystore.type").checked_on_use().not_in_kafka().doc("`JKS`, `PKCS12` or `PEM`. If unset: `PEM` for a file that ends with `.pem`, else `JKS`, which also accepts PKCS#12. Only used during a migration."),
    text("zookeeper.ssl.truststore.location").checked_on_use().not_in_kafka().doc("File with the certificates that the controller trusts for ZooKeeper. TLS needs it. Only used during a migration."),
    password("zookeeper.ssl.truststore.password").checked_on_use().not_in_kafka().doc("Password of that trust store. Only used during a migration."),
    text("zookeeper.ssl.truststore.type").checked_on_use().not_in_kafka().doc("Like `zookeeper.ssl.keystore.type`. Only used during a migration."),
    list("zookeeper.ssl.enabled.protocols").default("TLSv1.2,TLSv1.3").checked_on_use().not_in_kafka().doc("Like `ssl.enabled.protocols`, for ZooKeeper. Only used during a migration."),
    list("zookeeper.ssl.cipher.suites").default("").checked_on_use().not_in_kafka().doc("Like `ssl.cipher.suites`, for ZooKeeper. Only used during a migration."),
    text("zookeeper.ssl.endpoint.identification.algorithm").default("https").checked_on_use().not_in_kafka().doc("Like `ssl.endpoint.identification.algorithm`, for ZooKeeper. Only used during a migration."),
    boolean("zookeeper.ssl.crl.enable").default("false").checked_on_use().not_in_kafka().doc("Only `false` is supported: Quorate does not check whether a certificate was revoked. Only used during a migration."),
    boolean("zookeeper.ssl.ocsp.enable").default("false").checked_on_use().not_in_kafka().doc("Only `false` is supported, for the same reason. Only used during a migration."),
    text("password.encoder.cipher.algorithm").default("AES/CBC/PKCS5Padding").checked_on_use().not_in_kafka().doc("The cipher of the passwords in ZooKeeper. Only the default is supported. Only used during a migration."),
    text("password.encoder.keyfactory.algorithm").default("PBKDF2WithHmacSHA512").checked_on_use().not_in_kafka().doc("How their key is derived. Only the default is supported. Only used during a migration."),
    text("control.plane.listener.name").checked_on_use().not_in_kafka().doc("Must not be set: Quorate connects to the listener between brokers. Only used during a migration."),
];

#[rustfmt::skip]
const QUORATE: &[Setting] = &[
    boolean("quorate.fast.failover").default("true").not_in_kafka().doc("If the connection to the leader's process is reset or refused, a follower starts a pre-vote at once instead of after the fetch timeout. All voters must support pre-vote (Kafka 4.0 and later)."),
    text("quorate.fast.fencing").default("observe").one_of(&["off", "observe", "on"]).dynamic().not_in_kafka().doc("`on`: a broker is fenced as soon as its process is known to have ended, not after its session timeout. `observe`: the controller only records whether that would have been right, and `quorate status` shows it. With both, the controller connects to the brokers' listeners; `off` prevents that."),
    text("quorate.controller.principals").not_in_kafka().doc("Principals that may act as controllers, as `User:name`, separated by semicolons. By default each principal with CLUSTER_ACTION may, as in Kafka, which includes the brokers. Needs an authorizer, and users or certificates of their own for the controllers."),
    text("quorate.http.listener").not_in_kafka().doc("Address for health checks, status and metrics over HTTP, as `host:port`: `/livez`, `/readyz`, `/status`, `/metrics`. An empty host means all interfaces. Nothing can be changed there. `https://host:port` uses TLS with the `ssl.*` settings, or with `listener.name.https.ssl.*`; with `ssl.client.auth=required`, clients need a certificate. Otherwise there is no authentication. If it is not set, HTTP is off."),
    long("quorate.topic.configs.max.bytes").default("1073741824").at_least(0).not_in_kafka().doc("The most that the configurations of all topics may take together. A value counts with its name, the topic's name and 256 bytes. A change that adds more gets POLICY_VIOLATION."),
    long("quorate.group.configs.max.bytes").default("134217728").at_least(0).not_in_kafka().doc("The same for the configurations of all groups."),
    text("quorate.topic.policy.name").not_in_kafka().doc("Rule for new topics: a regular expression that matches the whole name. The rules replace Java's policy classes. A request that breaks one gets POLICY_VIOLATION."),
    text("quorate.topic.policy.partitions").not_in_kafka().doc("Rule for new topics, and for topics that get more partitions: a number or a range, such as `1..100`."),
    text("quorate.topic.policy.replication.factor").not_in_kafka().doc("Rule for new topics: a number or a range, such as `3` or `2..`."),
    text("quorate.topic.policy.config.NAME").not_in_kafka().doc("Rule for the topic configuration NAME, in new topics and in changes: a number, a range, or values such as `delete|compact`. It also holds for the cluster's default, if a topic does not set the configuration. -1 counts as unlimited."),
    text("quorate.topic.policy.except").not_in_kafka().doc("Principals that these rules do not apply to, separated by semicolons: `User:admin;User:ops`. They never apply to the internal topics of brokers and the balancer."),
    text("quorate.broker.command").default("kafka-server-start.sh").not_in_kafka().doc("The program that runs the broker of a combined node in the foreground: a path, or a name in `PATH`. Its only argument is the broker's properties file."),
    int("quorate.broker.stop.timeout.ms").default("360000").at_least(0).not_in_kafka().doc("How long that broker may take to stop before it is killed. Without a quorum, Kafka waits five minutes before it closes its logs."),
    boolean("quorate.balancer.enable").default("false").not_in_kafka().doc("The leading controller also runs the balancer, in a process of its own. Its settings may be in the same file; see the guide page about the balancer."),
    text("quorate.balancer.listener.name").not_in_kafka().doc("The brokers' listener on which that balancer connects to them; needed if they have several. It logs in like this controller does to others, or with `listener.name.<name>.*`."),
    text("quorate.balancer.http.listener").not_in_kafka().doc("Address of that balancer's metrics, as `host:port`."),
    list("quorate.metrics.dialects").default("strimzi").not_in_kafka().doc("Naming schemes for Kafka's metrics, one or several of `strimzi`, `confluent`, `reporter`, `jvm`; see the reference of metrics."),
    boolean("quorate.audit.enable").default("true").not_in_kafka().doc("Whether every requested change, accepted or not, and every failed login is written to `quorate-audit.log`, as one line of JSON; see the guide page about the audit log. Secrets are left out."),
    text("quorate.audit.dir").not_in_kafka().doc("The directory of the audit log, which must exist. By default that of the metadata log."),
    long("quorate.audit.file.bytes").default("67108864").at_least(4096).not_in_kafka().doc("Size at which a new file of the audit log is started. A value above half of the total size counts as that half."),
    long("quorate.audit.file.ms").default("86400000").at_least(1000).not_in_kafka().doc("Age at which a new file of the audit log is started."),
    long("quorate.audit.total.bytes").default("536870912").at_least(8192).not_in_kafka().doc("Total size of the audit log; the oldest closed files are deleted."),
    long("quorate.audit.min.free.bytes").default("268435456").at_least(0).not_in_kafka().doc("If the file system has less free space than this, the audit log pauses, so that it never uses the space of the metadata log. Lost lines are counted, in the metrics and in the audit log."),
    boolean("quorate.audit.broker.requests").default("false").not_in_kafka().doc("Whether brokers' own requests are logged too: AlterPartition, AllocateProducerIds, AssignReplicasToDirs. Denied ones are always logged, as are heartbeats that change something."),
    text("quorate.log.level").default("info").one_of(&["error", "warn", "info", "debug", "trace"]).not_in_kafka().doc("Log level on standard error. The environment variable RUST_LOG has priority."),
];
