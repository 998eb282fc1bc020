//! Checks the listeners that a request names.

use crate::Endpoint;
use crate::voter_change::Refusal;
use quorate_protocol::{ErrorCode, KStr, is_blank};

/// The maximum number of listeners that a voter may have.
const LISTENERS_MAX: usize = 16;
/// The longest host name in DNS. Listener names have the same limit.
const NAME_BYTES_MAX: usize = 255;

/// A voter's endpoints in a request. One record holds all voters, and Kafka reads no batch above 8 MiB.
pub(crate) fn endpoints<'a>(
    listeners: impl ExactSizeIterator<Item = (&'a KStr, &'a KStr, u16)>,
) -> Result<Vec<Endpoint>, Refusal> {
    let invalid = |text: String| Err((ErrorCode::InvalidRequest, text));
    if listeners.len() > LISTENERS_MAX {
        let count = listeners.len();
        return invalid(format!("a voter has at most {LISTENERS_MAX} listeners, not {count}"));
    }
    let mut endpoints = Vec::with_capacity(listeners.len());
    for (name, host, port) in listeners {
        for (what, text) in [("name", name), ("host", host)] {
            if text.len() > NAME_BYTES_MAX {
                let length = text.len();
                return invalid(format!(
                    "the {what} of a voter's listener has at most {NAME_BYTES_MAX} bytes, not {length}"
                ));
            }
        }
        endpoints.push(Endpoint { name: name.to_string(), host: host.to_string(), port });
    }
    Ok(endpoints)
}

/// The same for a voter set. Kafka's nodes exit when they read a listener without a name, also at each later start. Of two with
/// one name they would use the last, and only the first is checked.
pub(crate) fn voter_endpoints<'a>(
    listeners: impl ExactSizeIterator<Item = (&'a KStr, &'a KStr, u16)>,
) -> Result<Vec<Endpoint>, Refusal> {
    let all = endpoints(listeners)?;
    for (at, it) in all.iter().enumerate() {
        let is_repeated =
            all[..at].iter().any(|other| other.name.to_uppercase() == it.name.to_uppercase());
        if is_blank(&it.name) || is_blank(&it.host) || it.port == 0 || is_repeated {
            let text = format!(
                "each listener of a voter needs a name of its own, a host and a port, but one is {:?} at {:?}:{}",
                it.name, it.host, it.port
            );
            return Err((ErrorCode::InvalidRequest, text));
        }
    }
    Ok(all)
}
