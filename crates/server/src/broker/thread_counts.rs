//! Dynamic numbers of threads that can make a broker ignore all its dynamic settings.
//!
//! A broker of Kafka 3.9, or one without a copy of the metadata, starts with the numbers in its file. It refuses a dynamic one that is
//! less than half or more than twice that, and with it all other dynamic settings. The retention in its file then deletes records.

use quorate_base::NodeId;
use quorate_config::{Properties, table};
use quorate_metadata::{ConfigResource, Image};
use std::collections::BTreeMap;

/// The dynamic numbers of threads of this broker, each as `NAME=VALUE`.
pub fn dynamic_thread_counts(image: &Image, broker: NodeId) -> Vec<String> {
    let resources = [ConfigResource::default_broker(), ConfigResource::broker(broker)];
    // Its own values come last, and so replace the defaults.
    let all =
        BTreeMap::from_iter(resources.iter().filter_map(|it| image.configs.get(it)).flatten());
    let count = |(name, value): (&quorate_metadata::Str, &quorate_metadata::Str)| {
        let is_count = table::find_prefixed(name)
            .is_some_and(|it| it.is_dynamic && table::is_thread_count(it.name));
        let count: i32 = value.trim().parse().ok().filter(|it| is_count && *it > 0)?;
        Some(format!("{name}={count}"))
    };
    all.into_iter().filter_map(count).collect()
}

/// The broker's file, with these numbers in place of its own.
pub(super) fn with_thread_counts(
    file: &Properties,
    image: &Image,
    broker: NodeId,
) -> Result<Properties, String> {
    let mut file = file.clone();
    for setting in dynamic_thread_counts(image, broker) {
        file.override_with(&setting).map_err(|why| why.to_string())?;
    }
    Ok(file)
}

#[cfg(test)]
#[test]
fn file_gets_the_dynamic_numbers_of_threads() {
    let (mut image, id) = (Image::empty(), NodeId(1));
    for (of, name, value) in [
        (ConfigResource::default_broker(), "num.replica.fetchers", "4"),
        (ConfigResource::default_broker(), "num.io.threads", "16"),
        (ConfigResource::default_broker(), "log.retention.ms", "5"),
        (ConfigResource::broker(id), "num.io.threads", "32"),
        (ConfigResource::broker(id), "background.threads", "0"),
        (ConfigResource::broker(NodeId(2)), "num.network.threads", "6"),
    ] {
        image
            .apply(&quorate_metadata::config_record(&of, &name.into(), Some(&value.into())))
            .unwrap();
    }
    assert_eq!(dynamic_thread_counts(&image, id), ["num.io.threads=32", "num.replica.fetchers=4"]);
    let file = with_thread_counts(
        &Properties::parse(b"num.io.threads=8\nnode.id=1", "f").unwrap(),
        &image,
        id,
    )
    .unwrap();
    assert_eq!(["num.io.threads", "node.id"].map(|it| file.value(it)), ["32", "1"]);
}
