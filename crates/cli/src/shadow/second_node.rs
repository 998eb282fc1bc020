//! The hash of the metadata at a second node: a Quorate node's `/status?hash=1`.

use quorate_base::Offset;
use quorate_shadow::Replica;
use serde_json::Value;
use std::collections::VecDeque;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(5);
const ASK_INTERVAL: Duration = Duration::from_secs(10);
/// The pause after a response whose hash could not be compared.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Largest answer read.
const ANSWER_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// The number of local states that are kept for a later hash. They share structure.
const STATES_KEPT: usize = 4096;

/// Requests the second node's hash at intervals, and keeps recent local states to compare it with.
pub struct SecondNode {
    address: String,
    asked: Option<Instant>,
    /// The open question. It has its own thread, so that a node that hangs does not stop the copy.
    question: Option<JoinHandle<Result<(Offset, String), String>>>,
    recent: VecDeque<Replica>,
    /// Offsets at which the hashes were the same.
    pub agreed: u64,
    /// The last of them.
    pub last_agreed: Option<Offset>,
    /// The offset, the local hash and the second node's hash.
    pub differing: Vec<(Offset, String, String)>,
    /// Why the last request gave no usable result, if it did not.
    pub trouble: Option<String>,
}

impl SecondNode {
    /// `address`: `host:port` of its HTTP listener.
    pub fn new(address: &str) -> SecondNode {
        SecondNode {
            address: address.to_owned(),
            asked: None,
            question: None,
            recent: VecDeque::new(),
            agreed: 0,
            last_agreed: None,
            differing: Vec::new(),
            trouble: None,
        }
    }

    /// As given.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Call this after each exchange with the leader. Returns a line to print at once: for the first match, and for
    /// each difference.
    pub fn step(&mut self, tip: &Replica) -> Option<String> {
        if self.recent.back().is_none_or(|it| it.end() != tip.end()) {
            self.recent.push_back(tip.clone());
            if self.recent.len() > STATES_KEPT {
                self.recent.pop_front();
            }
        }
        if let Some(question) = self.question.take_if(|it| it.is_finished()) {
            let answer = question.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            let held = answer.and_then(|(offset, theirs)| self.hold_against(offset, theirs));
            self.trouble = held.as_ref().err().cloned();
            return held.ok().flatten();
        }
        let pause = if self.trouble.is_some() { RETRY_INTERVAL } else { ASK_INTERVAL };
        if self.question.is_none() && self.asked.is_none_or(|at| at.elapsed() >= pause) {
            self.asked = Some(Instant::now());
            let address = self.address.clone();
            match std::thread::Builder::new().spawn(move || ask(&address)) {
                Ok(question) => self.question = Some(question),
                Err(error) => self.trouble = Some(format!("cannot start a thread: {error}")),
            }
        }
        None
    }

    fn hold_against(&mut self, offset: Offset, theirs: String) -> Result<Option<String>, String> {
        let Some(ours) = self.recent.iter().find(|it| it.end().offset == offset) else {
            return Err(format!("it told its hash at offset {offset}, which is not at hand here"));
        };
        let ours = format!("{:016x}", ours.image().content_hash());
        if ours == theirs {
            self.agreed += 1;
            self.last_agreed = Some(offset);
            let is_first = self.agreed == 1;
            return Ok(is_first.then(|| format!("the second node agrees at offset {offset}")));
        }
        let differing = (offset, ours, theirs);
        let line = format!("DIVERGENCE: {}", sentence(&differing));
        self.differing.push(differing);
        Ok(Some(line))
    }
}

fn ask(address: &str) -> Result<(Offset, String), String> {
    let text = |error: ureq::Error| format!("{address}: {error}");
    let request = ureq::get(format!("http://{address}/status?hash=1")).config();
    let request = request.proxy(None).max_redirects(0).http_status_as_error(false);
    let request = request.timeout_connect(Some(TIMEOUT)).timeout_recv_response(Some(TIMEOUT));
    let mut response = request.timeout_recv_body(Some(TIMEOUT)).build().call().map_err(text)?;
    let body = response.body_mut().with_config().limit(ANSWER_BYTES_MAX).read_to_vec();
    let status: Value = serde_json::from_slice(&body.map_err(text)?)
        .map_err(|_| format!("{address}: no status in the answer"))?;
    let hash = &status["image_hash"];
    match (hash["offset"].as_i64(), hash["hash"].as_str()) {
        (Some(offset), Some(hash)) => Ok((offset, hash.to_owned())),
        _ => Err(format!("{address}: its status has no image_hash")),
    }
}

/// What differs, for people.
pub fn sentence((offset, ours, theirs): &(Offset, String, String)) -> String {
    format!(
        "the metadata at offset {offset} hashes to {ours} here and to {theirs} at the second node"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader, Write};

    #[test]
    fn hash_is_read_with_and_without_a_length() {
        let body = r#"{"image_hash":{"offset":7,"hash":"ab"}}"#;
        let with_length = format!("HTTP/1.1 200 OK\r\ncontent-length: {}", body.len());
        for head in [with_length, "HTTP/1.0 200 OK".to_owned()] {
            let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            let address = listener.local_addr().unwrap().to_string();
            let server = std::thread::spawn(move || {
                let (mut stream, _) = listener.accept().unwrap();
                let lines = BufReader::new(&stream).lines().map(Result::unwrap);
                let request: Vec<String> = lines.take_while(|it| !it.is_empty()).collect();
                assert_eq!(request[0], "GET /status?hash=1 HTTP/1.1");
                stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).unwrap();
            });
            assert_eq!(ask(&address), Ok((7, "ab".to_owned())));
            server.join().unwrap();
        }
    }
}
