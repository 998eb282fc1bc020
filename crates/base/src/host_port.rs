//! The text of a network address.

use std::fmt;

/// Shows `host:port`, with brackets around an IPv6 address.
pub struct HostPort<'a, Port> {
    /// Host name or address.
    pub host: &'a str,
    /// Port. Kafka's messages have several types for it.
    pub port: Port,
}

impl<Port: fmt::Display> fmt::Display for HostPort<'_, Port> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}
