//! Keeps a process with the cluster that it has reached first. A broker of another cluster may get one of its addresses.

use crate::{ClientError, Connection};
use quorate_protocol::ApiKey;
use quorate_protocol::messages::MetadataRequest;
use std::collections::BTreeSet;
use std::sync::{Mutex, OnceLock, PoisonError};

/// The cluster of all connections that share this value. Only brokers are checked.
#[derive(Debug, Default)]
pub struct OneCluster {
    id: OnceLock<String>,
    /// The addresses that were refused. Each is logged once.
    refused: Mutex<BTreeSet<String>>,
}

impl OneCluster {
    /// A broker of another cluster counts as one that cannot be reached, so callers try their next address.
    pub(crate) fn check(&self, connection: &mut Connection) -> Result<(), ClientError> {
        if connection.api_versions().api_keys.iter().all(|it| it.api_key != ApiKey::Metadata.id()) {
            return Ok(());
        }
        let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
        let Some(found) = connection.call(request)?.cluster_id.map(|it| it.to_string()) else {
            return Ok(());
        };
        let own = self.id.get_or_init(|| found.clone());
        if *own == found {
            return Ok(());
        }
        let address = connection.address().to_owned();
        let why = format!(
            "it belongs to cluster {found}, but this process has begun with cluster {own}. Correct the bootstrap servers or the \
             advertised address, and restart this process"
        );
        if self.refused.lock().unwrap_or_else(PoisonError::into_inner).insert(address.clone()) {
            tracing::warn!("The broker at {address} is not used: {why}");
        }
        Err(ClientError::Connect { address, source: std::io::Error::other(why) })
    }
}
