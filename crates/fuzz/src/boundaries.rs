//! Puts boundary values (the largest, smallest and longest) at each position of each request, from each kind of client.
//! Random changes almost never produce a name of 32,763 bytes, or -1 as a count.

use crate::node::{ClientUnderTest, Cluster};
use crate::samples::{self, Sample};
use bytes::Bytes;
use quorate_base::Prng;
use quorate_controller::listed_bytes;
use quorate_protocol::header::RequestFrame;
use quorate_protocol::{ApiKey, ControllerRequest};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

/// Lengths around the limits for strings and for topic names.
const LENGTHS: [usize; 4] = [32_767, 32_763, 250, 249];
/// After this many requests a cluster is restarted from its disk, to check what it has written. Then a new cluster is
/// used.
const REQUESTS_OF_A_CLUSTER: usize = 400;

/// A panic or a failed check that a request caused.
#[derive(Debug)]
pub struct Finding {
    /// The panic message, without digits.
    pub what: String,
    /// How many times it was found.
    pub times: usize,
    /// The first request that caused it, with its length in front. It can be used as input for the target `node`.
    pub input: Vec<u8>,
}

/// The first position that is changed: after API, version and correlation id.
const PLACES_FROM: usize = 8;

/// The results of a search.
#[derive(Debug, Default)]
pub struct Searched {
    /// The number of requests sent.
    pub requests: u64,
    /// The number of requests that were valid and got a response without an error.
    pub carried_out: u64,
    /// The findings, each once.
    pub findings: Vec<Finding>,
    /// The longest time that one request took.
    pub slowest: Duration,
    /// The slowest request, in the format of [`Finding::input`].
    pub slowest_input: Vec<u8>,
}

/// Puts every value at every position of every request. The newest version is sent by half of the clients, and the two
/// halves take turns. Older versions are sent by one client at a time.
pub fn search() -> Searched {
    let mut run = Run::default();
    for Sample { frame, is_newest } in &samples::all() {
        for at in PLACES_FROM..frame.len() {
            for (turn, changed) in changes(frame, at).into_iter().enumerate() {
                match is_newest {
                    true => ClientUnderTest::ALL
                        .iter()
                        .skip((at + turn) % 2)
                        .step_by(2)
                        .for_each(|it| run.send(&changed, *it)),
                    false => run.send(
                        &changed,
                        ClientUnderTest::ALL[(at + turn) % ClientUnderTest::ALL.len()],
                    ),
                }
            }
        }
    }
    run.finish()
}

/// Changes several positions of a request at once, at random, until the time is up.
pub fn search_at_random(seed: u64, time: Duration) -> Searched {
    let (samples, mut prng) = (samples::all(), Prng::new(seed));
    let mut any_below = |bound: usize| prng.below(bound as u64) as usize;
    let (mut run, until) = (Run::default(), Instant::now() + time);
    while Instant::now() < until {
        let mut frame = samples[any_below(samples.len())].frame.clone();
        for _ in 0..=any_below(4) {
            let at = PLACES_FROM + any_below(frame.len() - PLACES_FROM);
            let mut changed = changes(&frame, at);
            frame = changed.swap_remove(any_below(changed.len()));
        }
        run.send(&frame, ClientUnderTest::ALL[any_below(ClientUnderTest::ALL.len())]);
    }
    run.finish()
}

/// Each request once for each of its texts, which is filled up with a control character. JSON needs six bytes for one of those.
pub fn with_control_characters() -> Vec<ControllerRequest> {
    let decode = |frame: Vec<u8>| {
        RequestFrame::decode(frame.into()).ok()?.decode_body().ok()?.try_into().ok()
    };
    let mut all = Vec::new();
    for Sample { frame, .. } in samples::all().iter().filter(|it| it.is_newest) {
        let frames =
            (PLACES_FROM..frame.len()).flat_map(|at| with_long_text(frame, at, LENGTHS[0], 1));
        all.extend(frames.filter_map::<ControllerRequest, _>(decode));
    }
    all
}

/// The sizes of a request and its response, in bytes.
#[derive(Debug)]
pub struct Sizes {
    /// The kind of request.
    pub api: ApiKey,
    /// The encoded request.
    pub request: usize,
    /// The encoded response.
    pub response: usize,
    /// What the server counts for the response before it is encoded.
    pub listed: usize,
}

/// Sends each list of each request with about `count` elements, as a client with all permissions.
pub fn responses_to_long_lists(count: usize) -> Vec<Sizes> {
    let send = |mut frame: Vec<u8>| {
        frame[6] = ClientUnderTest::Broker as u8;
        let (version, request) = (i16::from_be_bytes([frame[2], frame[3]]), frame.len());
        let answer = Cluster::start(true).response_to(frame.into())?;
        let response = answer.encode(version).expect("can be written").len();
        Some(Sizes { api: answer.api_key(), request, response, listed: listed_bytes(&answer) })
    };
    with_long_lists(count).into_iter().filter_map(send).collect()
}

/// Each request once for each of its lists, whose elements are repeated until it has about `count` more of them.
fn with_long_lists(count: usize) -> Vec<Vec<u8>> {
    let elements = |frame: &[u8]| {
        let request = RequestFrame::decode(Bytes::copy_from_slice(frame)).ok()?.decode_body();
        let (outer, inner) = ControllerRequest::try_from(request.ok()?).ok()?.list_sizes();
        Some(outer + inner)
    };
    let mut all = Vec::new();
    for Sample { frame, .. } in samples::all().iter().filter(|it| it.is_newest) {
        let Some(before) = elements(frame) else { continue };
        // A short list starts with its length plus one.
        for at in (PLACES_FROM..frame.len()).filter(|at| (2..10).contains(&frame[*at])) {
            let repeated = |end: usize, times: usize| {
                let length = varint(usize::from(frame[at] - 1) * times + 1);
                [&frame[..at], &length, &frame[at + 1..end].repeat(times), &frame[end..]].concat()
            };
            let lengthened = |end: usize| {
                let added = elements(&repeated(end, 2))?.checked_sub(before)?;
                let long = repeated(end, count.checked_div(added)?);
                elements(&long).map(|_| long)
            };
            all.extend((at + 2..=frame.len()).find_map(lengthened));
        }
    }
    all
}

#[derive(Default)]
struct Run {
    searched: Searched,
    found: BTreeMap<String, Finding>,
    /// The clusters without and with an authorizer, each with the number of requests that it has handled.
    clusters: [Option<(Cluster, usize)>; 2],
}

impl Run {
    fn send(&mut self, frame: &[u8], caller: ClientUnderTest) {
        let mut frame = frame.to_vec();
        if let Some(byte) = frame.get_mut(6) {
            *byte = caller as u8;
        }
        let guarded = caller.is_guarded();
        let (mut cluster, sent) = self.clusters[usize::from(guarded)]
            .take()
            .unwrap_or_else(|| (Cluster::start(guarded), 0));
        self.searched.requests += 1;
        let begun = Instant::now();
        let input = Bytes::from(frame);
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            let carried_out = cluster.request(input.clone());
            // If a request made the controller resign, later requests would have no effect, so use a new cluster.
            let is_used_up = sent >= REQUESTS_OF_A_CLUSTER || cluster.has_unknown_broker();
            if !is_used_up && cluster.driver.node.status().active {
                return (Some(cluster), carried_out);
            }
            cluster.restart();
            (None, carried_out)
        }));
        let took = begun.elapsed();
        let with_length = || [&(input.len() as u32).to_be_bytes(), &input[..]].concat();
        if took > self.searched.slowest {
            (self.searched.slowest, self.searched.slowest_input) = (took, with_length());
        }
        match outcome {
            Ok((cluster, carried_out)) => {
                self.clusters[usize::from(guarded)] = cluster.map(|it| (it, sent + 1));
                self.searched.carried_out += u64::from(carried_out);
            }
            Err(panic) => {
                let text = panic.downcast_ref::<String>().map(String::as_str);
                let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("?");
                let what: String =
                    text.chars().filter(|it| !it.is_ascii_digit()).take(200).collect();
                let new = || Finding { what: what.clone(), times: 0, input: with_length() };
                self.found.entry(what.clone()).or_insert_with(new).times += 1;
            }
        }
    }

    fn finish(mut self) -> Searched {
        self.searched.findings = self.found.into_values().collect();
        self.searched
    }
}

/// Copies of the frame with each boundary value at this position: integers of all widths, and long strings if a string
/// may start here.
fn changes(frame: &[u8], at: usize) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    for width in [1, 2, 4, 8] {
        if at + width > frame.len() {
            continue;
        }
        let largest = i64::MAX >> (64 - 8 * width);
        for value in [largest, -largest - 1, -1, -2, 0, 1, largest - 1] {
            let mut changed = frame.to_vec();
            changed[at..at + width].copy_from_slice(&value.to_be_bytes()[8 - width..]);
            all.push(changed);
        }
    }
    all.extend(LENGTHS.into_iter().flat_map(|length| with_long_text(frame, at, length, b'x')));
    all
}

/// Copies of the frame in which the string that may start here is filled up. Its start stays, because prefixes such as "User:" matter.
fn with_long_text(frame: &[u8], at: usize, length: usize, filler: u8) -> Vec<Vec<u8>> {
    let lengthened = |size: &[u8], (text, behind): (&[u8], &[u8])| {
        let mut text = text.to_vec();
        text.resize(length, filler);
        [&frame[..at], size, &text, behind].concat()
    };
    let compact = compact_text(frame, at).map(|it| lengthened(&varint(length + 1), it));
    let plain = plain_text(frame, at).map(|it| lengthened(&(length as u16).to_be_bytes(), it));
    compact.into_iter().chain(plain).collect()
}

/// The string that may start at this position with a varint length, and the bytes after it. The string may be null or
/// empty.
fn compact_text(frame: &[u8], at: usize) -> Option<(&[u8], &[u8])> {
    let length = usize::from(*frame.get(at)?).saturating_sub(1);
    text(frame, at + 1, length)
}

/// Like [`compact_text`], for strings with a length of two bytes.
fn plain_text(frame: &[u8], at: usize) -> Option<(&[u8], &[u8])> {
    let length = frame.get(at..)?.first_chunk::<2>().map(|it| i16::from_be_bytes(*it))?;
    text(frame, at + 2, usize::try_from(length.max(0)).ok()?)
}

fn text(frame: &[u8], from: usize, length: usize) -> Option<(&[u8], &[u8])> {
    let (text, behind) = frame.get(from..)?.split_at_checked(length)?;
    text.iter().all(|it| (0x20..0x7f).contains(it)).then_some((text, behind))
}

fn varint(mut value: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    while value > 0x7f {
        bytes.push((value & 0x7f) as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
    bytes
}
