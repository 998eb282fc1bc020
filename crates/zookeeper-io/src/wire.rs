//! The bodies of ZooKeeper's requests and responses. Numbers are big-endian. Texts, data and lists follow their length, which
//! is -1 for null. A response that is too short gives `None`.

use bytes::{Buf, BufMut};
use quorate_zookeeper::{Grant, Identity, Write, Znode, path};
use std::time::Duration;

/// The numbers of the operations.
pub(crate) mod op {
    pub(crate) const CREATE: i32 = 1;
    pub(crate) const DELETE: i32 = 2;
    pub(crate) const GET_DATA: i32 = 4;
    pub(crate) const SET_DATA: i32 = 5;
    pub(crate) const GET_ACL: i32 = 6;
    pub(crate) const GET_CHILDREN: i32 = 8;
    pub(crate) const SYNC: i32 = 9;
    pub(crate) const PING: i32 = 11;
    pub(crate) const CHECK: i32 = 13;
    pub(crate) const MULTI: i32 = 14;
    pub(crate) const SASL: i32 = 102;
    pub(crate) const WHO_AM_I: i32 = 107;
    pub(crate) const CLOSE: i32 = -11;
}

const ANY_VERSION: i32 = -1;
const SEQUENTIAL: i32 = 2;
/// The type of a result in a failed multi, and of the end of a multi.
const NO_OPERATION: i32 = -1;
/// The error of the operations after the one that failed.
const NOT_TRIED: i32 = -2;

/// A text or data with its length. The length is not checked: ZooKeeper rejects one that is too large.
pub(crate) fn sized(bytes: &[u8]) -> Vec<u8> {
    [&i32::try_from(bytes.len()).unwrap_or(i32::MAX).to_be_bytes(), bytes].concat()
}

/// The first request of a new session.
pub(crate) fn connect(timeout: Duration) -> Vec<u8> {
    // The version of the protocol, and the last transaction that was seen.
    let mut body = vec![0; 12];
    body.put_i32(i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX));
    // The session's id and password.
    body.put_i64(0);
    body.extend(sized(&[0; 16]));
    // A server that has lost its majority would serve old data, so it is not accepted.
    body.put_u8(0);
    body
}

/// A request for the data or the children of a znode, without a watch.
pub(crate) fn read(path: &str) -> Vec<u8> {
    [sized(path.as_bytes()), vec![0]].concat()
}

/// All these writes as one request. `protects` gives new znodes the ACLs of `zookeeper.set.acl=true`.
pub(crate) fn multi(writes: &[Write], chroot: &str, protects: bool) -> Vec<u8> {
    let header = |op: i32, is_end: bool| {
        [&op.to_be_bytes()[..], &[u8::from(is_end)], &(-1i32).to_be_bytes()].concat()
    };
    let mut body = Vec::new();
    for write in writes {
        let (op, rest, number) = match write {
            Write::Check { version, .. } => (op::CHECK, Vec::new(), *version),
            Write::Create { path, data, is_sequential } => {
                let flags = if *is_sequential { SEQUENTIAL } else { 0 };
                (op::CREATE, [sized(data), acl(path, protects)].concat(), flags)
            }
            Write::Set { data, version, .. } => {
                (op::SET_DATA, sized(data), version.unwrap_or(ANY_VERSION))
            }
            Write::Delete { version, .. } => {
                (op::DELETE, Vec::new(), version.unwrap_or(ANY_VERSION))
            }
        };
        body.extend(header(op, false));
        body.extend(sized(below(chroot, write.path()).as_bytes()));
        body.extend(rest);
        body.put_i32(number);
    }
    body.extend(header(NO_OPERATION, true));
    body
}

/// The ACL that Kafka gives a new znode.
fn acl(node: &str, protects: bool) -> Vec<u8> {
    let world = |rights| (rights, "world", "anyone");
    let creator = (Grant::ALL, "auth", "");
    let grants = match protects {
        false => vec![world(Grant::ALL)],
        true if path::is_secret(node) => vec![creator],
        true => vec![creator, world(Grant::READ)],
    };
    let mut list = (grants.len() as i32).to_be_bytes().to_vec();
    for (rights, scheme, name) in grants {
        list.put_i32(rights);
        list.extend([scheme, name].iter().flat_map(|it| sized(it.as_bytes())));
    }
    list
}

/// The server's path for a path below the chroot.
pub(crate) fn below(chroot: &str, path: &str) -> String {
    if path == "/" && !chroot.is_empty() { chroot.to_owned() } else { format!("{chroot}{path}") }
}

/// Data with its length; empty for null.
pub(crate) fn data(body: &mut &[u8]) -> Option<Vec<u8>> {
    let length = usize::try_from(body.try_get_i32().ok()?).unwrap_or(0);
    body.split_off(..length).map(<[u8]>::to_vec)
}

fn text(body: &mut &[u8]) -> Option<String> {
    String::from_utf8(data(body)?).ok()
}

fn list<T>(body: &mut &[u8], item: fn(&mut &[u8]) -> Option<T>) -> Option<Vec<T>> {
    (0..body.try_get_i32().ok()?).map(|_| item(body)).collect()
}

/// The session timeout that the server has chosen.
pub(crate) fn connected(body: &mut &[u8]) -> Option<Duration> {
    body.try_get_i32().ok()?;
    let ms = u64::try_from(body.try_get_i32().ok()?).ok().filter(|ms| *ms > 0)?;
    Some(Duration::from_millis(ms))
}

pub(crate) fn znode(body: &mut &[u8]) -> Option<Znode> {
    let data = data(body)?;
    // The transactions and times of the creation and of the last change.
    body.split_off(..32)?;
    let version = body.try_get_i32().ok()?;
    // The versions of the children and of the ACL.
    body.split_off(..8)?;
    Some(Znode { data, version, is_ephemeral: body.try_get_i64().ok()? != 0 })
}

pub(crate) fn names(body: &mut &[u8]) -> Option<Vec<String>> {
    list(body, text)
}

fn identity(body: &mut &[u8]) -> Option<Identity> {
    Some(Identity { scheme: text(body)?, name: text(body)? })
}

pub(crate) fn identities(body: &mut &[u8]) -> Option<Vec<Identity>> {
    list(body, identity)
}

pub(crate) fn grants(body: &mut &[u8]) -> Option<Vec<Grant>> {
    list(body, |body| Some(Grant { rights: body.try_get_i32().ok()?, to: identity(body)? }))
}

/// The result of a multi. The error has the position and the code of the operation that failed.
pub(crate) fn multi_result(body: &mut &[u8]) -> Option<Result<(), (usize, i32)>> {
    let mut index = 0;
    loop {
        let (op, is_end) = (body.try_get_i32().ok()?, body.try_get_u8().ok()? != 0);
        body.try_get_i32().ok()?;
        if is_end || op != NO_OPERATION {
            // If one operation fails, all results are errors.
            return (index == 0).then_some(Ok(()));
        }
        match body.try_get_i32().ok()? {
            0 | NOT_TRIED => index += 1,
            code => return Some(Err((index, code))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn responses_hold_no_more_than_was_received(
            numbers in prop::collection::vec(prop_oneof![-2..9i32, any::<i32>()], 0..30),
        ) {
            let bytes: Vec<u8> = numbers.iter().flat_map(|it| it.to_be_bytes()).collect();
            let sizes = [
                znode(&mut &bytes[..]).map(|it| it.data.len()),
                names(&mut &bytes[..]).map(|it| it.capacity()),
                grants(&mut &bytes[..]).map(|it| it.capacity()),
                identities(&mut &bytes[..]).map(|it| it.capacity()),
                multi_result(&mut &bytes[..]).and_then(Result::err).map(|(index, _)| index),
            ];
            prop_assert!(sizes.into_iter().flatten().all(|size| size <= bytes.len()));
        }
    }
}
