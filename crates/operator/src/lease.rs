//! Keeps the lease `quorate-operator`, or waits for it.

use crate::absence::GetIfExists;
use crate::apply::text;
use crate::objects::MANAGER;
use k8s_openapi::api::coordination::v1::{Lease as Object, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::{Api, PostParams};
use quorate_base::Time;
use quorate_reconciler::{EPOCH_MAX, Elector, LEASE_DURATION, Lease};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

/// From the start of one renewal to that of the next.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(3);
/// For both requests of a renewal. After one that hangs, the next still has two seconds before the lease runs out.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Tells whether this process holds the lease.
#[derive(Clone)]
pub struct Tenure {
    /// The epoch, and when its last renewal was sent.
    held: watch::Receiver<Option<(u32, Instant)>>,
    refused_by: Arc<AtomicU32>,
}

impl Tenure {
    /// That of a process that does not compete.
    pub fn never() -> Tenure {
        Tenure { held: watch::channel(None).1, refused_by: Arc::default() }
    }

    /// The epoch, unless the lease belongs to another process or may have run out.
    pub fn epoch(&self) -> Option<u32> {
        self.held
            .borrow()
            .filter(|(_, sent)| sent.elapsed() < LEASE_DURATION)
            .map(|(epoch, _)| epoch)
    }

    /// Waits until this process holds the lease, and returns the epoch.
    pub async fn held(&self) -> u32 {
        let mut held = self.held.clone();
        loop {
            held.mark_unchanged();
            if let Some(epoch) = self.epoch() {
                return epoch;
            }
            if held.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// A cluster has seen this epoch. If the lease still belongs to this process, its next renewal takes a higher one.
    pub fn refused_by(&self, epoch: u32) {
        if epoch <= EPOCH_MAX {
            self.refused_by.fetch_max(epoch, Ordering::SeqCst);
        }
    }
}

/// Starts the task that takes and renews the lease.
pub fn compete(api: Api<Object>, identity: String) -> Tenure {
    let (sender, held) = watch::channel(None);
    let tenure = Tenure { held, refused_by: Arc::default() };
    let refused_by = tenure.refused_by.clone();
    tokio::spawn(async move {
        let (mut elector, started, mut last) = (Elector::new(identity), Instant::now(), None);
        loop {
            let (sent, refused_by) = (Instant::now(), Some(refused_by.load(Ordering::SeqCst)));
            let result =
                timeout(RENEWAL_TIMEOUT, renew(&api, &mut elector, refused_by, started)).await;
            let result = result.unwrap_or_else(|_| Err("Kubernetes does not respond".to_owned()));
            if let Ok(epoch) = result {
                sender.send_replace(epoch.map(|it| (it, sent)));
            }
            match &result {
                _ if last.as_ref() == Some(&result) => {}
                Ok(Some(epoch)) => {
                    info!("this process holds the lease {MANAGER}, with epoch {epoch}")
                }
                Ok(None) => info!("another process holds the lease {MANAGER}; this one waits"),
                Err(why) => {
                    warn!("cannot renew the lease {MANAGER}: {why}; the operator tries again")
                }
            }
            last = Some(result);
            sleep(RENEWAL_INTERVAL.saturating_sub(sent.elapsed())).await;
        }
    });
    tenure
}

/// Returns the epoch. `None`: another process holds the lease.
async fn renew(
    api: &Api<Object>,
    elector: &mut Elector,
    refused_by: Option<u32>,
    started: Instant,
) -> Result<Option<u32>, String> {
    let object = api.get_if_exists(MANAGER).await.map_err(text)?;
    let stored = object.as_ref().map(|object| {
        let spec = object.spec.clone().unwrap_or_default();
        let epoch = spec.lease_transitions.unwrap_or_default().unsigned_abs();
        (
            Lease { holder: spec.holder_identity.unwrap_or_default(), epoch },
            object.resource_version().unwrap_or_default(),
        )
    });
    let stored = stored.as_ref().map(|(lease, version)| (lease, version.as_str()));
    let Some(lease) = elector.next(stored, refused_by, Time::ZERO + started.elapsed()) else {
        return Ok(None);
    };
    let exists = object.is_some();
    // It keeps the version that was read.
    let mut object = object.unwrap_or_default();
    object.metadata.name = Some(MANAGER.to_owned());
    object.spec = Some(LeaseSpec {
        holder_identity: Some(lease.holder.clone()),
        lease_transitions: Some(
            i32::try_from(lease.epoch)
                .map_err(|_| format!("epoch {} is too large", lease.epoch))?,
        ),
        lease_duration_seconds: i32::try_from(LEASE_DURATION.as_secs()).ok(),
        renew_time: Some(MicroTime(Timestamp::now())),
        ..LeaseSpec::default()
    });
    let parameters = PostParams::default();
    let written = if exists {
        api.replace(MANAGER, &parameters, &object).await
    } else {
        api.create(&parameters, &object).await
    };
    written.map_err(text)?;
    elector.written(&lease);
    Ok(Some(lease.epoch))
}

#[cfg(test)]
#[tokio::test]
async fn lease_is_taken_although_each_request_takes_seconds() {
    let slow = tower::service_fn(|_| async {
        sleep(Duration::from_millis(2600)).await;
        let lease = r#"{"metadata":{"resourceVersion":"1"},"spec":{"holderIdentity":"me"}}"#;
        Ok::<_, std::io::Error>(hyper::Response::new(kube::client::Body::from(Vec::from(lease))))
    });
    let tenure =
        compete(Api::default_namespaced(kube::Client::new(slow, "kafka")), "me".to_owned());
    assert!(timeout(Duration::from_secs(90), tenure.held()).await.is_ok());
}
