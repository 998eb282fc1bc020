//! Sends requests to the operations without a REST API, through the internal topic. Any process can do this.

use crate::driver::{Driver, Role};
use crate::load_thread::SharedLoad;
use crate::run::requests;
use crate::{Controls, PendingRequest, Requests, Settings};
use quorate_operations::{ClientRequest, ClientResponse, Refused};
use tokio::sync::{oneshot, watch};

/// A client of the operations. It never moves data itself: for that, a balancer must be running.
#[derive(Debug)]
pub struct DirectClient {
    requests: Requests,
}

impl DirectClient {
    /// Starts the client's own copy of the operations in this process.
    pub fn start(settings: Settings) -> DirectClient {
        let channel = Driver::channel();
        let requests = requests(channel.0.clone());
        std::thread::spawn(move || {
            let (_controls, controls) = watch::channel(Controls::default());
            let load = SharedLoad::start(&settings, controls, false, None);
            let ended =
                Driver::run(&settings, &load, Role::Client, channel, Box::new(|| {}), &mut |_| {});
            if let Err(why) = ended {
                tracing::error!("{why}");
            }
        });
        DirectClient { requests }
    }

    /// Sends a request and waits for the response.
    pub fn request(&self, request: ClientRequest) -> Result<ClientResponse, Refused> {
        let (respond, response) = oneshot::channel();
        let ended = || Refused::Unavailable { why: "the client has ended".to_owned() };
        let sent = self.requests.blocking_send(PendingRequest { request, respond });
        sent.map_err(|_| ended())?;
        response.blocking_recv().unwrap_or_else(|_| Err(ended()))
    }
}
