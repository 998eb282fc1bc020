//! Command lines for Kafka's tools.

/// The arguments that give `kafka-storage.sh` a cluster id. An id from ZooKeeper's time may begin with `-`, and would look like an
/// option. Other ids stay a separate argument, because the operator restarts a pod whose command has changed.
pub fn cluster_id_arguments(id: &str) -> Vec<String> {
    match id.starts_with('-') {
        true => vec![format!("--cluster-id={id}")],
        false => vec!["--cluster-id".to_owned(), id.to_owned()],
    }
}

#[cfg(test)]
#[test]
fn id_with_a_dash_does_not_look_like_an_option() {
    assert_eq!(cluster_id_arguments("-OKu"), ["--cluster-id=-OKu"]);
    assert_eq!(cluster_id_arguments("O-Ku"), ["--cluster-id", "O-Ku"]);
}
