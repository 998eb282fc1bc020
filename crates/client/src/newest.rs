//! Finds a broker with current metadata. One whose metadata disk hangs is never fenced, and responds from its old image.
//!
//! In ApiVersions, the epoch of the finalized features is the offset of the broker's image.

use crate::{Brokers, ClientError, Connection};
use quorate_protocol::messages::{ApiVersionsRequest, MetadataRequest, MetadataResponse};
use std::cmp::Reverse;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

/// Brokers that need longer for a connection are not compared.
const PATIENCE: Duration = Duration::from_secs(2);
/// How many of the newest brokers are asked for metadata. Each may take a whole timeout.
pub const NEWEST_TRIED_MAX: usize = 3;

/// An ApiVersions request that names this program.
pub fn versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: "quorate".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    }
}

fn no_topics() -> MetadataRequest {
    MetadataRequest { topics: Some(Vec::new()), ..Default::default() }
}

impl Brokers {
    /// Asks the broker that has applied most of the metadata log. If that fails, any broker may respond.
    pub fn newest_metadata(
        &self,
        request: MetadataRequest,
    ) -> Result<MetadataResponse, ClientError> {
        let cluster_id = self.call_any(no_topics())?.cluster_id;
        let newest = self.newest_first().into_iter().take(NEWEST_TRIED_MAX);
        let mut responses = newest.filter_map(|mut it| it.call(request.clone()).ok());
        // A broker may advertise an address in another cluster.
        match responses.find(|it| it.cluster_id == cluster_id) {
            Some(response) => Ok(response),
            None => self.call_any(request),
        }
    }

    /// A connection to the broker that has applied most of the metadata log.
    pub fn newest(&self) -> Result<Connection, ClientError> {
        let cluster_id = self.call_any(no_topics())?.cluster_id;
        let mut newest = self.newest_first().into_iter().take(NEWEST_TRIED_MAX);
        let found = newest.find_map(|mut it| {
            let response = it.call(no_topics()).ok()?;
            (response.cluster_id == cluster_id).then_some(it)
        });
        found.ok_or_else(|| {
            let why = format!("no broker responds at its advertised address within {PATIENCE:?}");
            ClientError::Unexpected(why)
        })
    }

    fn newest_first(&self) -> Vec<Connection> {
        let ((sender, connected), start) = (channel(), Instant::now());
        for address in self.addresses().values() {
            let (address, sender, options) =
                (address.clone(), sender.clone(), self.options().clone());
            std::thread::spawn(move || drop(sender.send(Connection::connect(&address, options))));
        }
        drop(sender);
        let next = || connected.recv_timeout(PATIENCE.saturating_sub(start.elapsed())).ok();
        let mut all = Vec::from_iter(std::iter::from_fn(next).flatten());
        all.sort_by_key(|it| Reverse(it.api_versions().finalized_features_epoch));
        all
    }
}
