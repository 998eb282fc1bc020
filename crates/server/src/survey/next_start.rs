//! Tries the settings for a voter's next start, on its machine and while it still runs: its key stores, its ports, and its calls
//! to the other voters.

use super::questions::{at_once, failed_call};
use crate::driver::core::PublishedImage;
use crate::net::credentials::{ImageCredentials, LocalCredentials};
use crate::net::own_login::try_own_login;
use crate::net::security::{Security, SharedCredentials, load_tls};
use crate::net::voter_calls::VoterCalls;
use crate::own_name::advertised_host;
use crate::risks::{Risks, certificate_user};
use crate::zk_migration::load_logins;
use quorate_base::NodeId;
use quorate_client::{LiveImage, Quorum, host_port};
use quorate_config::address::is_all_interfaces;
use quorate_config::{CONNECTIONS_PER_ADDRESS_MIN, ServerConfig};
use quorate_metadata::Image;
use quorate_ops::names::printable;
use quorate_ops::{ObservedQuorum, majority, stop_controller};
use quorate_security::tls::check_for_peers;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{IpAddr, TcpListener, ToSocketAddrs};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio::sync::watch;

/// How long files and name lookups may take.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Settings with which a controller can start on this machine.
pub struct TrialStart {
    config: ServerConfig,
    calls: VoterCalls,
    security: Security,
}

impl TrialStart {
    /// Opens what a start opens, except for the log. The error says what would fail.
    pub fn open(config: ServerConfig, observed: &ObservedQuorum) -> Result<TrialStart, String> {
        let (observed, (done, result)) = (observed.clone(), mpsc::channel());
        std::thread::spawn(move || drop(done.send(TrialStart::open_here(config, &observed))));
        let hangs =
            |_| format!("its files and host names were not read in {} s", TIMEOUT.as_secs());
        result.recv_timeout(TIMEOUT).map_err(hangs)?
    }

    fn open_here(config: ServerConfig, observed: &ObservedQuorum) -> Result<TrialStart, String> {
        check_ports(&config, observed)?;
        let of_files = |why: String| {
            format!(
                "{why}. If only the server can read a file, run this command as its user, in its working directory"
            )
        };
        wrong_certificate(&config, observed).map(of_files).map_or(Ok(()), Err)?;
        check_connection_limits(&config, observed)?;
        if let Some(migration) = &config.zk_migration {
            load_logins(migration).map_err(of_files)?;
        }
        // This comes last, because it may log in at a KDC, and a trial that fails may be repeated.
        let (_, empty) = watch::channel(PublishedImage {
            image: Image::empty(),
            offset: 0,
            has_caught_up: false,
        });
        let users: SharedCredentials =
            Arc::new(ImageCredentials::new(empty, LocalCredentials::nothing(), None));
        let security =
            Security::load(&config.security, &users).map_err(|why| of_files(why.to_string()))?;
        let calls = VoterCalls::new(&config, &observed.cluster_id, security.outgoing.clone());
        Ok(TrialStart { config, calls, security })
    }

    /// Fails if the node would not let in a voter with the same settings. `live` is read only if the node's user needs an ACL.
    pub fn accept_voters(
        &self,
        observed: &ObservedQuorum,
        live: &mut LiveImage,
    ) -> Result<(), String> {
        for name in &self.config.controller_listener_names {
            let gate = self.security.gate(name);
            gate.sasl.iter().flat_map(|it| &it.keys).for_each(|it| it.await_first(TIMEOUT));
        }
        self.security.unusable_login().map_or(Ok(()), Err)?;
        let Some((listener, host)) = called_at(&self.config, observed) else { return Ok(()) };
        try_own_login(&self.security, listener, &host).map_err(|why| {
            format!("voters with the same login cannot log in there (if theirs differs, leave out --config): {}", printable(&why))
        })?;
        let subject = self.security.outgoing.tls.as_ref().and_then(|it| it.subject());
        if let Some((subject, user_of)) = subject.zip(certificate_user(&self.config))
            && user_of(&subject).is_none()
        {
            return Err(format!(
                "ssl.principal.mapping.rules has no rule for its own certificate, {subject}"
            ));
        }
        let risks = Risks::of(&self.config, self.security.outgoing.clone());
        if let Some(user) = risks.unlisted_user() {
            return Err(format!("its own user, {user}, is not in quorate.controller.principals"));
        }
        // The user of this command may lack the permission to read the log.
        if risks.denied(&Image::empty()).is_none() || live.catch_up(TIMEOUT).is_err() {
            return Ok(());
        }
        risks.denied(live.image()).map_or(Ok(()), |(_, why)| Err(why))
    }

    /// Fails if the node would lose a working voter, or cannot call the new voters that the next election needs.
    pub fn call_voters(&self, quorum: &Quorum, observed: &ObservedQuorum) -> Result<(), String> {
        let id = self.config.node_id;
        let working = stop_controller(observed, id).caught_up;
        let addresses = self.addresses(quorum, observed)?;
        let is_new = |it: &NodeId| !observed.voters.contains_key(it);
        let called = addresses.iter().filter(|(it, _)| working.contains(it) || is_new(it));
        let failures = at_once(called, |(voter, address)| {
            let unknown =
                || Some("that voter lacks the first of controller.listener.names".to_owned());
            (*voter, address.as_ref().map_or_else(unknown, |it| self.calls.failure_at(it, *voter)))
        });
        let reached = 1 + failures.values().filter(|it| it.is_none()).count();
        let needs_new = observed.leader_id == id && reached < majority(addresses.len());
        // The restart that repairs one node must not wait for the repair of another. But it needs the leader.
        let fails_today = |voter| failed_call(observed, quorum.options(), id, voter);
        let matters = |it: NodeId| {
            if is_new(&it) {
                needs_new
            } else {
                it == observed.leader_id || fails_today(it).is_none()
            }
        };
        match failures.into_iter().find(|(voter, why)| why.is_some() && matters(*voter)) {
            Some((voter, Some(why))) => {
                Err(format!("it cannot call voter {voter}: {}", printable(&why)))
            }
            _ => Ok(()),
        }
    }

    /// Where the node would call each voter. `None` if a voter lacks its listener.
    fn addresses(
        &self,
        quorum: &Quorum,
        observed: &ObservedQuorum,
    ) -> Result<BTreeMap<NodeId, Option<String>>, String> {
        if observed.is_static() {
            let listed = self.config.static_voters.iter();
            return Ok(listed.map(|it| (it.id, Some(host_port(&it.host, it.port)))).collect());
        }
        let nodes = quorum.describe().map_err(|why| why.to_string())?.nodes;
        let first = self.config.controller_listener_names.first().map_or("", String::as_str);
        let addresses = nodes.iter().map(|node| {
            let listener = node.listeners.iter().find(|it| it.name.eq_ignore_ascii_case(first));
            (NodeId(node.node_id), listener.map(|it| host_port(&it.host, it.port)))
        });
        Ok(addresses.filter(|(id, _)| observed.voters.contains_key(id)).collect())
    }
}

/// The running node still has its own ports. It never shows the one for HTTP, and the others only to some users.
fn check_ports(config: &ServerConfig, observed: &ObservedQuorum) -> Result<(), String> {
    let running =
        observed.info(config.node_id).and_then(|it| it.settings.get("listeners")?.value.as_deref());
    let may_be_own = |port: u16| {
        let has_it = |it: &str| it.ends_with(&format!(":{port}")) || it.ends_with(":0");
        config.http.iter().any(|it| it.port == port)
            || running.is_none_or(|all| quorate_config::parts(all).any(has_it))
    };
    if let Some(http) = config.http.as_ref().filter(|it| it.port != 0) {
        let overlaps = |host: &str| {
            host == http.host || is_all_interfaces(host) || is_all_interfaces(&http.host)
        };
        if let Some(other) =
            config.listeners.iter().find(|it| it.port == http.port && overlaps(&it.host))
        {
            return Err(format!("it cannot listen on both {http} and {other}"));
        }
    }
    for listener in config.listeners.iter().chain(&config.http) {
        let host = if listener.host.is_empty() { "0.0.0.0" } else { &listener.host };
        let port = if may_be_own(listener.port) { 0 } else { listener.port };
        // The server may have more privileges than this process.
        if let Err(why) = TcpListener::bind((host, port))
            && why.kind() != ErrorKind::PermissionDenied
        {
            return Err(format!("it cannot listen on {listener}: {why}"));
        }
    }
    Ok(())
}

/// With overrides, a start accepts any limit, because it does not know the voters' addresses yet.
fn check_connection_limits(config: &ServerConfig, observed: &ObservedQuorum) -> Result<(), String> {
    let overrides = &config.network.max_connections_per_ip_overrides;
    if overrides.is_empty() {
        return Ok(());
    }
    let limit = |ip: IpAddr| *overrides.get(&ip).unwrap_or(&config.network.max_connections_per_ip);
    for id in stop_controller(observed, config.node_id).caught_up {
        let Some(address) = observed.controllers.get(&id).map(|it| &it.address) else { continue };
        let highest =
            address.to_socket_addrs().into_iter().flatten().map(|it| limit(it.ip())).max();
        if let Some(allowed) = highest.filter(|it| *it < CONNECTIONS_PER_ADDRESS_MIN) {
            return Err(format!(
                "it would accept {allowed} connection(s) from voter {id} at {}. Allow at least {CONNECTIONS_PER_ADDRESS_MIN} in \
                 max.connections.per.ip.overrides",
                printable(address)
            ));
        }
    }
    Ok(())
}

/// The listener and the host at which the other voters call this node. `None` if there are none.
fn called_at<'a>(config: &'a ServerConfig, observed: &ObservedQuorum) -> Option<(&'a str, String)> {
    let listed = if observed.is_static() { &config.static_voters[..] } else { &[] };
    if observed.voters.len().max(listed.len()) < 2 {
        return None;
    }
    let name = config.controller_listener_names.first()?;
    let advertised =
        config.advertised_listeners.iter().find(|it| it.name.eq_ignore_ascii_case(name))?;
    let host = match listed.iter().find(|it| it.id == config.node_id) {
        Some(own) => own.host.clone(),
        None => advertised_host(advertised),
    };
    Some((name, host))
}

/// Why other voters with the same stores could not call this node.
fn wrong_certificate(config: &ServerConfig, observed: &ObservedQuorum) -> Option<String> {
    let (name, host) = called_at(config, observed)?;
    let tls = config.security.listeners.get(name)?.tls.as_ref()?;
    if let Err(why) = load_tls(name, Some(tls)) {
        return Some(why.to_string());
    }
    let why = check_for_peers(tls, &host).err()?;
    Some(format!(
        "voters with the same stores cannot call it at {host} (if theirs differ, leave out --config): {why}"
    ))
}
