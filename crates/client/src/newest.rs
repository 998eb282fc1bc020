//! Finds a broker with current metadata. One whose metadata disk hangs is never fenced, and responds from its old image.
//!
//! In ApiVersions, the epoch of the finalized features is the offset of the broker's image.

use crate::{Brokers, ClientError, Connection};
use quorate_protocol::messages::{ApiVersionsRequest, MetadataRequest, MetadataResponse};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

/// Brokers that need longer for a connection are not compared.
const PATIENCE: Duration = Duration::from_secs(2);

/// An ApiVersions request that names this program.
pub fn versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: "quorate".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    }
}

impl Brokers {
    /// Asks the broker that has applied most of the metadata log. If that fails, any broker may respond.
    pub fn newest_metadata(
        &self,
        request: MetadataRequest,
    ) -> Result<MetadataResponse, ClientError> {
        let any = self.call_any(request.clone())?;
        let newest = self.newest_broker().and_then(|mut it| it.call(request).ok());
        // A broker may advertise an address in another cluster.
        Ok(newest.filter(|it| it.cluster_id == any.cluster_id).unwrap_or(any))
    }

    fn newest_broker(&self) -> Option<Connection> {
        let ((sender, connected), start) = (channel(), Instant::now());
        for address in self.addresses().values() {
            let (address, sender, options) =
                (address.clone(), sender.clone(), self.options().clone());
            std::thread::spawn(move || drop(sender.send(Connection::connect(&address, options))));
        }
        drop(sender);
        let next = || connected.recv_timeout(PATIENCE.saturating_sub(start.elapsed())).ok();
        std::iter::from_fn(next)
            .flatten()
            .max_by_key(|it| it.api_versions().finalized_features_epoch)
    }
}
