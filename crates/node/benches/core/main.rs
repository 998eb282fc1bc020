//! Micro-benchmarks of the core, so that a regression names its place: `cargo bench -p quorate-node --bench core [FILTER]`.
//! There is no disk and no network. `docs/benchmarks.md` has the figures of whole processes.

mod cluster;

use bytes::Bytes;
use cluster::{BROKERS, Cluster, PARTITIONS, topics};
use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};
use quorate_metadata::{Image, load_snapshot_values};
use quorate_protocol::batch::{Batch, encode_data_batch};
use quorate_protocol::header::{RequestFrame, encode_request, encode_response};
use quorate_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use quorate_protocol::{AnyRequest, MetadataRecord};
use quorate_testkit::driver::create_topic;
use std::hint::black_box;
use std::time::Duration;

type Records = Vec<(MetadataRecord, i16)>;

fn encode(records: impl Iterator<Item = (MetadataRecord, i16)>) -> Vec<Bytes> {
    records.map(|(record, version)| record.encode_framed(version).expect("it is valid")).collect()
}

fn applied(mut image: Image, records: &Records) -> Image {
    for (record, _) in records {
        image.apply(record).expect("the record fits");
    }
    image
}

/// Measures a function with this many elements. Dropping its result does not count.
fn measure<T>(c: &mut Criterion, name: (&str, &str), elements: usize, mut run: impl FnMut() -> T) {
    c.benchmark_group(name.0)
        .throughput(Throughput::Elements(elements as u64))
        .bench_function(name.1, |it| it.iter_batched(|| (), |()| run(), BatchSize::PerIteration));
}

fn codec(c: &mut Criterion) {
    let create = topics("more", 100);
    let response = Cluster::with_topics().ask(7, create.clone());
    let request = AnyRequest::from(create);
    let frame = encode_request(&request, 7, 0, None).expect("it is valid");
    measure(c, ("codec", "decode CreateTopics"), 100, || {
        RequestFrame::decode(frame.clone()).expect("a header").decode_body().expect("a body")
    });
    measure(c, ("codec", "encode its response"), 100, || {
        encode_response(&response, 7, 0).expect("it is valid")
    });
}

/// The path of records: into the log, into an image, and into a snapshot.
fn records(c: &mut Criterion) {
    let mut cluster = Cluster::with_topics();
    let before = cluster.image();
    let all: Records = before.to_records().collect();
    let values = encode(all.iter().cloned());
    let changes = cluster.records_of(|it| it.fence(1));
    let after = cluster.image();

    measure(c, ("codec", "encode records"), all.len(), || {
        all.iter().map(|(it, version)| it.encode_framed(*version)).collect::<Vec<_>>()
    });
    measure(c, ("codec", "decode records"), all.len(), || {
        values.iter().cloned().map(MetadataRecord::decode_framed).collect::<Vec<_>>()
    });
    let batch = encode_data_batch(0, 1, 0, &values);
    measure(c, ("append", "build a batch"), all.len(), || encode_data_batch(0, 1, 0, &values));
    measure(c, ("append", "verify a batch"), all.len(), || {
        Batch::parse(black_box(&batch), 0).and_then(|it| it.verify()).expect("it is valid");
    });
    measure(c, ("apply", "new partitions"), all.len(), || applied(Image::empty(), &all));
    // The older image stays, as it does until the commit. So each change copies its path.
    measure(c, ("apply", "changed partitions"), changes.len(), || {
        applied(before.clone(), &changes)
    });
    measure(c, ("diff", "a fenced broker"), changes.len(), || {
        before.diff(&after).partitions().count()
    });
    cluster.ask(7, create_topic("one", 1, 3));
    let one_more = cluster.image();
    measure(c, ("diff", "one new topic"), 1, || after.diff(&one_more).partitions().count());
    measure(c, ("snapshot", "write"), all.len(), || encode(before.to_records()));
    measure(c, ("snapshot", "load"), all.len(), || {
        let mut image = Image::empty();
        load_snapshot_values(&mut image, (0..).zip(values.iter().cloned())).expect("it is valid");
        image
    });
}

/// Decisions with all that follows from them in the node: records, append, commit and response.
fn decisions(c: &mut Criterion) {
    let mut cluster = Cluster::with_topics();
    c.bench_function("decide/heartbeat", |it| it.iter(|| cluster.report(1)));

    let mut group = c.benchmark_group("decide");
    let mut decide = |name: &str, prepare: fn() -> Cluster, run: &dyn Fn(&mut Cluster)| {
        group.bench_function(name, |it| it.iter_batched_ref(prepare, run, BatchSize::PerIteration));
    };
    decide("create 100 topics one by one", Cluster::with_topics, &|it| {
        for number in 0..100 {
            it.ask(7, create_topic(&format!("single-{number}"), 1, 3));
        }
    });
    let create = topics("more", 100);
    decide("create 100 topics at once", Cluster::with_topics, &|it| {
        drop(it.ask(7, create.clone()))
    });
    let names = topics("topic", 100).topics.into_iter().map(|it| Some(it.name));
    let topics = names.map(|name| DeleteTopicState { name, ..Default::default() }).collect();
    let delete = DeleteTopicsRequest { topics, timeout_ms: 60_000, ..Default::default() };
    decide("delete 100 topics", Cluster::with_topics, &|it| drop(it.ask(6, delete.clone())));
    decide("shrink 100 ISRs one by one", Cluster::with_topics, &|it| it.shrink_isrs(100));
    decide("fence a broker", Cluster::with_topics, &|it| it.fence(1));
    decide("controlled shutdown", Cluster::with_topics, &|it| it.begin_shutdown(1));
    let all_fenced = || {
        let mut cluster = Cluster::with_topics();
        cluster.end_sessions();
        assert_eq!(cluster.image().topics.count_without_leader(), PARTITIONS);
        cluster
    };
    decide("all brokers return", all_fenced, &|it| {
        (1..=BROKERS).for_each(|id| it.start_broker(id));
        assert_eq!(it.image().topics.count_without_leader(), 0);
    });
}

criterion_group! {
    name = benches;
    config = Criterion::default()
        .sample_size(20)
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(2));
    targets = codec, records, decisions
}
criterion_main!(benches);
