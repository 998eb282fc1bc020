//! A file means the same addresses to Quorate as to Kafka, and a start that cannot go on ends in the right way.

use crate::full_disk::run_isolated;

/// Defines `serve LISTENER`, which starts an only voter and waits until it is ready. The machine is `ctl`, with two addresses.
const MACHINE: &str = r#"
set -eu; cd "$1"; ip link set lo up; ip address add 198.51.100.1/24 dev lo
printf '::1 both\n127.0.0.1 both\n198.51.100.1 ctl.dc1.example ctl\n' > hosts; mount --bind hosts /etc/hosts
configure() {
    printf 'process.roles=controller\nnode.id=1\ncontroller.listener.names=C\nlog.dirs=data\n' > file
    printf 'controller.quorum.voters=1@ctl:9093\n' >> file; printf '%s\n' "$@" >> file
    "$0" storage format -t AAAAAAAAQACAAAAAAAAAAA -c file > /dev/null
}
serve() {
    configure "$@"
    exec 3< <(exec unshare --uts bash -c 'hostname ctl; exec "$0" server file' "$0")
    read -r ready <&3; echo "$ready" >&2
}
accepts() { : < "/dev/tcp/$1/9093"; }
has_ipv6() { ip -6 address show dev lo | grep -q ::1; }
"#;

fn run(script: &str) -> String {
    run_isolated(&format!("{MACHINE}{script}"))
}

#[test]
fn name_with_both_addresses_listens_on_both() {
    run("serve listeners=C://both:9093; accepts 127.0.0.1; if has_ipv6; then accepts ::1; fi");
}

/// At a boot, IPv6 may be up before IPv4. The service manager then has to try again.
#[test]
fn name_whose_ipv4_address_is_not_up_does_not_start() {
    let log = run(r#"
        printf '::1 late\n203.0.113.9 late\n' >> hosts; configure listeners=C://late:9093
        timeout 30 "$0" server file >&2 || echo "exit code $?" >&2"#);
    assert!(
        log.contains("cannot listen on C://late:9093") && log.contains("exit code 1\n"),
        "{log}"
    );
}

/// ACLs and firewalls name the addresses from which Kafka's controllers have called.
#[test]
fn name_with_both_addresses_is_called_over_ipv4() {
    let log = run(r#"
        serve listeners=C://:9093; "$0" quorum -b both:9093 status > /dev/null
        ss -Htn state all dport = 9093 >&2"#);
    // The command also tries the next address if the first one is slow.
    assert!(log.contains("127.0.0.1:9093"), "{log}");
}

#[test]
fn all_interfaces_means_ipv4_and_ipv6() {
    run("if has_ipv6; then echo 1 > /proc/sys/net/ipv6/bindv6only; fi
         serve listeners=C://0.0.0.0:9093 advertised.listeners=C://ctl:9093
         accepts 127.0.0.1; if has_ipv6; then accepts ::1; fi");
}

#[test]
fn listener_without_host_advertises_the_full_name() {
    let ready = run("serve listeners=C://:9093");
    assert!(ready.contains("C://ctl.dc1.example:9093"), "{ready}");
}

/// Reading the start of `/proc/self/mem` fails with EIO. The unit does not restart after exit code 2.
#[test]
fn store_on_a_failing_disk_is_no_wrong_configuration() {
    let log = run(r#"
        mount -t proc proc /proc
        configure listeners=C://ctl:9093 listener.security.protocol.map=C:SSL ssl.{key,trust}store.{type=PEM,location=/proc/self/mem}
        "$0" server file || echo "exit code $?" >&2"#);
    assert!(log.contains("/proc/self/mem") && log.contains("exit code 1"), "{log}");
}

#[test]
fn settings_on_a_failing_disk_are_no_wrong_configuration() {
    let log = run(r#"
        mount -t proc proc /proc
        for file in /proc/self/mem absent; do "$0" server $file || echo "$file: exit code $?" >&2; done"#);
    assert!(log.contains("mem: exit code 1") && log.contains("absent: exit code 2"), "{log}");
}

/// After a power cut, the agent that writes the stores may start later than the controller.
#[test]
fn store_that_is_not_written_yet_is_no_wrong_configuration() {
    let log = run(r#"
        configure listeners=C://ctl:9093 listener.security.protocol.map=C:SSL ssl.{key,trust}store.{type=PEM,location=store}
        "$0" server file || echo "missing: exit code $?" >&2
        echo '-----BEGIN CERTIFICATE-----' > store
        "$0" server file || echo "half written: exit code $?" >&2"#);
    assert!(log.contains("missing: exit code 1") && log.contains("written: exit code 1"), "{log}");
}

/// The start waits for a store that is a pipe. The writer's `open` returns once the server has opened it.
#[test]
fn first_process_of_a_container_stops_during_its_start() {
    let log = run(r#"
        configure listeners=C://ctl:9093 listener.security.protocol.map=C:SSL ssl.{key,trust}store.{type=PEM,location=store}
        mkfifo store
        unshare --pid --fork bash -c '
            (exec 3> store; kill -TERM 1; sleep 100) &
            exec "$0" server file' "$0" || echo "exit code $?" >&2"#);
    assert!(log.contains("exit code 143"), "{log}");
}

#[test]
fn http_listener_on_ipv4_takes_no_ipv6() {
    run("serve listeners=C://ctl:9093 quorate.http.listener=0.0.0.0:9404
         : < /dev/tcp/127.0.0.1/9404; ! (: < /dev/tcp/::1/9404)");
}
