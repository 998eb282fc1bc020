//! One name has the addresses of two controllers. The first one knows no leader.
#![cfg(target_os = "linux")]

use crate::full_disk::run_isolated;

/// Node 2 leads. `format` takes a node, its bootstrap server, and options.
const SETUP: &str = r#"
set -e
cd "$1"
ip link set lo up
printf '127.0.0.%s all.test\n' 1 2 > hosts
mount --bind hosts /etc/hosts
export RESOLV_MULTI=on
format() {
cat > config$1 <<END
process.roles=controller
node.id=$1
listeners=CONTROLLER://127.0.0.$1:9093
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=$2
log.dirs=$PWD/log$1
END
"$0" storage format -t MkU3OEVBNTcwNTJENDM2Qg -c config$1 "${@:3}"
}
format 2 all.test:9093 --standalone
"$0" server config2 &
until "$0" status -b 127.0.0.2:9093; do kill -0 $!; done
"#;

const ALONE_BY_MISTAKE: &str = r#"
format 1 all.test:9093 --standalone --no-probe
timeout 60 "$0" server config1 || [ $? = 3 ]
"#;

const WITHOUT_LEADER: &str = r#"
format 1 127.0.0.1:1 --no-initial-controllers
"$0" server config1 &
until (: < /dev/tcp/127.0.0.1/9093); do kill -0 $!; sleep 0.1; done
"$0" status -b all.test:9093
"$0" history -b all.test:9093
"#;

#[test]
fn node_asks_more_than_itself() {
    let log = run_isolated(&[SETUP, ALONE_BY_MISTAKE].concat());
    assert!(log.contains("node 2 at 127.0.0.2:9093 leads"), "{log}");
}

#[test]
fn tools_ask_each_address() {
    run_isolated(&[SETUP, WITHOUT_LEADER].concat());
}

/// A file of hosts takes the place of DNS. The voter's own zone is down, and a wildcard leads each name to a machine without a controller.
#[test]
fn wildcard_record_is_no_dead_controller() {
    let said = crate::full_disk::run(
        r#"
echo '127.0.0.9 c2 no-such-host.wild.test. no-such-host.c2.wild.test.' > "$1"/hosts
mount --bind "$1"/hosts /etc/hosts
"$0" server "$1"/config 2> /dev/null &
until "$0" status -b 127.0.0.1:9093; do kill -0 $!; done
kill $!; wait $! || true
if LOCALDOMAIN=wild.test "$0" recover "$1"/log --probe c2:9093 --ignore-majority >&2; then exit 1; fi
LOCALDOMAIN=other.test "$0" recover "$1"/log --probe c2:9093 --ignore-majority
"#,
    );
    assert!(said.contains("a wildcard record in wild.test"), "{said}");
}
