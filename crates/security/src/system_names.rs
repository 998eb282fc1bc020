//! Asks the operating system for a host's addresses, and tells a deleted name from an outage of DNS. The C library often reports both
//! with the same error.

use crate::names::PATIENCE;
use std::fs::read_to_string;
use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use std::time::{Duration, Instant};

/// Asks the operating system, without a timeout. If an outage may have caused the error, [`is_name_server_failure`] usually says so.
///
/// IPv4 addresses come first, as in Java. Kafka listens at a name's first address, and its brokers call a controller only there.
pub fn ask_system(name: &str) -> io::Result<Vec<IpAddr>> {
    let ask = |name: &str| {
        let mut all = Vec::from_iter((name, 0).to_socket_addrs()?.map(|it| it.ip()));
        all.sort_by_key(IpAddr::is_ipv6);
        Ok(all)
    };
    let began = Instant::now();
    ask(name).map_err(|error| match is_name_server_failure(&error) {
        true => error,
        false => hidden_outage(name, began.elapsed(), &system_search_list(), ask).unwrap_or(error),
    })
}

/// The outage that may be the reason why a lookup has called a name unknown, after it `took` this long.
fn hidden_outage(
    name: &str,
    took: Duration,
    search_list: &[String],
    ask: impl Fn(&str) -> io::Result<Vec<IpAddr>>,
) -> Option<io::Error> {
    // After a timeout, the library asks the next server. That may be a public one, which knows no internal names.
    if took >= PATIENCE {
        return Some(io::Error::other(
            "the name server is silent, and the name is unknown elsewhere",
        ));
    }
    // If the servers of one domain refuse, glibc asks for the bare name. A name with a final dot gets the real error.
    let outage_in = |domain: &String| match ask(&format!("{name}.{domain}.")) {
        Err(error) if !is_name_server_failure(&error) => may_have_address(&error).then_some(error),
        // If the name exists now, the outage has just ended.
        _ => Some(io::Error::other(format!("the name server for {domain} has given no answer"))),
    };
    let outages = search_list.iter().filter(|_| !name.ends_with('.')).filter_map(outage_in);
    let mut doubt = None;
    for error in outages {
        if is_name_server_failure(&error) {
            return Some(error);
        }
        doubt = Some(error);
    }
    doubt
}

/// The domain of the search list whose wildcard record has given `host` one of the addresses that were `found`. The host's own zone
/// may be down then. `ask` resolves a name, and returns nothing if that fails. Reads `/etc/resolv.conf`.
pub fn wildcard_domain(
    host: &str,
    found: &[IpAddr],
    ask: impl Fn(&str) -> Vec<IpAddr> + Sync,
) -> Option<String> {
    wildcard_in(system_search_list(), host, found, ask)
}

fn wildcard_in(
    search_list: Vec<String>,
    host: &str,
    found: &[IpAddr],
    ask: impl Fn(&str) -> Vec<IpAddr> + Sync,
) -> Option<String> {
    if host.ends_with('.') || host.parse::<IpAddr>().is_ok() {
        return None;
    }
    let matches =
        |name: String| ask(&format!("no-such-host.{name}.")).iter().any(|it| found.contains(it));
    // A wildcard does not match below a name that exists (RFC 4592), so a real host may share its address.
    let is_behind =
        |domain: &String| matches(domain.clone()) && matches(format!("{host}.{domain}"));
    // Each question may run into the timeout.
    std::thread::scope(|scope| {
        let asked =
            Vec::from_iter(search_list.iter().map(|it| (it, scope.spawn(|| is_behind(it)))));
        asked.into_iter().find_map(|(domain, it)| it.join().ok()?.then(|| domain.clone()))
    })
}

fn system_search_list() -> Vec<String> {
    let read = |path| read_to_string(path).unwrap_or_default();
    let variable = std::env::var("LOCALDOMAIN").ok();
    search_list(variable.as_deref(), &read("/etc/resolv.conf"), &read("/proc/sys/kernel/hostname"))
}

/// The domains that the C library appends to a name: see resolv.conf(5).
fn search_list(variable: Option<&str>, resolv_conf: &str, hostname: &str) -> Vec<String> {
    let mut lines = resolv_conf.lines().rev();
    let listed = lines.find_map(|it| it.strip_prefix("search").or(it.strip_prefix("domain")));
    let list = variable.or(listed).or(hostname.split_once('.').map(|(_, domain)| domain));
    let domains = list.unwrap_or_default().split_whitespace().map(|it| it.trim_matches('.'));
    domains.filter(|it| !it.is_empty()).map(str::to_owned).collect()
}

/// Whether this machine calls each name unknown while DNS is down. Reads `/etc/nsswitch.conf`.
pub fn system_hides_dns_outage() -> bool {
    read_to_string("/etc/nsswitch.conf").is_ok_and(|it| hides_dns_outage(&it))
}

/// A lookup reports the result of its last source, which may come after DNS.
fn hides_dns_outage(nsswitch: &str) -> bool {
    let hosts =
        nsswitch.lines().filter_map(|it| it.split('#').next()?.trim().strip_prefix("hosts:"));
    let words = hosts.flat_map(|it| it.split([' ', '\t', '[', ']'])).filter(|it| !it.is_empty());
    let mut later = words.skip_while(|it| *it != "dns").skip(1);
    later.any(|it| !it.contains('='))
}

/// Whether a lookup has failed without saying that the name is unknown. The standard library reports `EAI_AGAIN` only as the
/// text of glibc or musl.
pub fn is_name_server_failure(error: &io::Error) -> bool {
    let text = error.to_string();
    ["the name server", "Temporary failure in name resolution", "information: Try again"]
        .iter()
        .any(|it| text.contains(it))
}

/// Whether a name may have an address, although its lookup has failed. If the query for IPv4 fails while a cache still knows that
/// there is no IPv6 address, the C library reports a name without addresses (`EAI_NODATA`).
pub fn may_have_address(error: &io::Error) -> bool {
    let text = error.to_string();
    is_name_server_failure(error)
        || ["No address associated with", "no usable address"].iter().any(|it| text.contains(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn source_after_dns_hides_its_outage() {
        assert!(hides_dns_outage("passwd: files\nhosts:  files dns myhostname\n"));
        assert!(hides_dns_outage("hosts: files dns[NOTFOUND=return]files\n"));
        assert!(!hides_dns_outage(
            "hosts: files myhostname dns [NOTFOUND=return] # last\nrpc: files\n"
        ));
    }

    #[test]
    fn outage_of_a_searched_domain_is_no_deleted_name() {
        let ask = |name: &str| match name {
            "c1.down.test." => Err(io::Error::other("Temporary failure in name resolution")),
            "c1.back.test." => Ok(Vec::new()),
            _ => Err(io::Error::other("Name or service not known")),
        };
        for (name, resolv_conf, is_outage) in [
            ("c1", "search up.test down.test.", true),
            ("c1", "domain back.test", true),
            ("c1", "search down.test\nsearch up.test .", false),
            ("c1.", "search down.test", false),
        ] {
            let outage =
                hidden_outage(name, Duration::ZERO, &search_list(None, resolv_conf, ""), ask);
            let is_found = outage.is_some_and(|it| is_name_server_failure(&it));
            assert_eq!(is_found, is_outage, "{name} with {resolv_conf}");
        }
    }

    #[test]
    fn address_of_a_wildcard_is_not_the_hosts() {
        let (proxy, own) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        let ask = |name: &str| {
            let matches = name.ends_with(".wild.test.") && !name.ends_with(".real.wild.test.");
            Vec::from_iter(matches.then_some(proxy))
        };
        for (host, found, domain) in [
            ("c1.down.test", proxy, Some("wild.test")),
            ("c1", proxy, Some("wild.test")),
            ("c1", own, None),
            ("real", proxy, None),
            ("c1.down.test.", proxy, None),
            ("10.0.0.1", proxy, None),
        ] {
            let list = search_list(Some("down.test wild.test"), "", "");
            assert_eq!(wildcard_in(list, host, &[found], ask).as_deref(), domain, "{host}");
        }
    }

    #[test]
    fn names_below_a_host_show_no_wildcard() {
        let own = IpAddr::from([10, 0, 0, 2]);
        let ask = |name: &str| Vec::from_iter(name.ends_with("c1.lab.").then_some(own));
        assert_eq!(wildcard_in(vec!["lab".to_owned()], "c1", &[own], ask), None);
    }

    #[test]
    fn domains_are_asked_for_wildcards_at_once() {
        let (asked, changed) = (std::sync::Mutex::new(0), std::sync::Condvar::new());
        let is_alone = std::sync::atomic::AtomicBool::new(false);
        let ask = |_: &str| {
            let mut count = asked.lock().unwrap();
            *count += 1;
            changed.notify_all();
            let waited = changed.wait_timeout_while(count, Duration::from_secs(30), |it| *it < 2);
            is_alone.fetch_or(waited.unwrap().1.timed_out(), std::sync::atomic::Ordering::SeqCst);
            Vec::new()
        };
        wildcard_in(search_list(Some("a b"), "", ""), "c1", &[], ask);
        assert!(!is_alone.into_inner());
    }

    #[test]
    fn searched_name_without_addresses_may_have_one() {
        let ask = |_: &str| Err(io::Error::other("No address associated with hostname"));
        let error = hidden_outage("c1.kafka", Duration::ZERO, &["corp.test".to_owned()], ask);
        assert!(error.is_some_and(|it| may_have_address(&it) && !is_name_server_failure(&it)));
    }

    #[test]
    fn late_error_is_no_deleted_name() {
        let outage = hidden_outage("c1.", PATIENCE, &[], |_| Ok(Vec::new()));
        assert!(outage.is_some_and(|it| is_name_server_failure(&it)));
    }

    #[test]
    fn search_list_has_three_sources() {
        assert_eq!(search_list(Some("a b"), "search c", "me.d\n"), ["a", "b"]);
        assert_eq!(search_list(None, "search c", "me.d\n"), ["c"]);
        assert_eq!(search_list(None, "# search c", "me.d.test\n"), ["d.test"]);
    }
}
