//! Chooses the broker that gets a request about a topic or user. One broker or one request that fails must not fail the others.

use quorate_client::ClientError;

/// The brokers of one pass, and the connection to one of them.
pub struct BrokerLine<C> {
    /// `host:port`. The last one gets the next request.
    addresses: Vec<String>,
    connection: Option<C>,
    /// How many requests have got no response, also in earlier passes.
    pub failures: usize,
}

impl<C> BrokerLine<C> {
    /// After a pass with a failure, the next one begins with another broker.
    pub fn new(mut addresses: Vec<String>, failures: usize) -> BrokerLine<C> {
        let turns = failures.checked_rem(addresses.len()).unwrap_or_default();
        addresses.rotate_right(turns);
        BrokerLine { addresses, connection: None, failures }
    }

    /// Sends a request once. It blocks.
    pub fn send(
        &mut self,
        connect: impl Fn(&str) -> Result<C, ClientError>,
        request: impl FnOnce(&mut C) -> Result<(), ClientError>,
    ) -> Result<(), String> {
        let mut connection = self.connection.take().map_or_else(|| self.open(connect), Ok)?;
        let result = request(&mut connection);
        if matches!(result, Ok(()) | Err(ClientError::Refused { .. })) {
            self.connection = Some(connection);
        } else {
            // The cause may be the request, so the broker stays in the line.
            let last = self.addresses.pop();
            self.addresses.splice(..0, last);
            self.failures = self.failures.wrapping_add(1);
        }
        result.map_err(|error| error.to_string())
    }

    /// A broker that accepts no connection is not tried again in this pass.
    fn open(&mut self, connect: impl Fn(&str) -> Result<C, ClientError>) -> Result<C, String> {
        let mut why = "No broker responds".to_owned();
        while let Some(address) = self.addresses.last() {
            match connect(address) {
                Ok(connection) => return Ok(connection),
                Err(error) => why = error.to_string(),
            }
            self.addresses.pop();
        }
        Err(why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(failures: usize) -> BrokerLine<String> {
        BrokerLine::new(["a", "b", "c"].map(str::to_owned).into(), failures)
    }

    fn fails_if(is_broken: bool) -> Result<(), ClientError> {
        if is_broken { Err(ClientError::Closed { address: String::new() }) } else { Ok(()) }
    }

    /// A name of more than 32,767 bytes fails like that at every broker.
    #[test]
    fn impossible_requests_fail_no_other() {
        let (mut line, connect) = (line(0), |it: &str| Ok(it.to_owned()));
        for _ in 0..5 {
            assert!(line.send(connect, |_| fails_if(true)).is_err());
        }
        assert_eq!(line.send(connect, |_| Ok(())), Ok(()));
    }

    #[test]
    fn unreachable_broker_fails_no_request_and_is_tried_once() {
        let (mut line, tries) = (line(0), std::cell::Cell::new(0));
        let connect = |it: &str| {
            tries.set(tries.get() + usize::from(it != "a"));
            fails_if(it != "a").map(|()| it.to_owned())
        };
        assert_eq!(line.send(connect, |_| Ok(())), Ok(()));
        assert!(line.send(connect, |_| fails_if(true)).is_err());
        assert_eq!((line.send(connect, |_| Ok(())), tries.get()), (Ok(()), 2));
    }

    #[test]
    fn next_pass_avoids_a_broker_that_only_accepts_connections() {
        let mut failures = 0;
        let succeeds = (0..3).any(|_| {
            let mut line = line(failures);
            let sent = line.send(|it| Ok(it.to_owned()), |it| fails_if(it != "a"));
            failures = line.failures;
            sent.is_ok()
        });
        assert!(succeeds);
    }
}
