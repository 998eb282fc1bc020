//! A test's access to the listeners with TLS and to the balancer of the cluster `my`.

use crate::objects::Objects;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_client::{Admin, Connection, Options};
use quorate_interop::{DEADLINE, Failure, TestResult};
use quorate_security::outgoing::{ClientSecurity, OutgoingSettings};
use quorate_security::settings::{Protocol, StoreSource, TlsSettings};
use quorate_security::{Secret, tls};
use rustls::{ClientConnection, StreamOwned};
use std::error::Error;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

/// What a client trusts and shows.
#[derive(Clone, Debug)]
pub struct Credentials {
    /// The trusted certificates, as PEM.
    pub trusted: String,
    /// Its certificate and key, as PEM.
    pub identity: Option<[String; 2]>,
    /// `user:password` for the balancer.
    pub login: Option<String>,
}

impl Credentials {
    /// The operator's, as the Secrets have them now.
    pub fn of_operator(objects: &Objects) -> TestResult<Credentials> {
        let read = |secret: &str, key: &str| {
            let found = objects.secret(secret)?.remove(key);
            found.ok_or_else(|| Failure(format!("the Secret {secret} has no {key}")))
        };
        let own = |end: &str| read("my-cluster-operator-certs", &format!("cluster-operator.{end}"));
        let password = read("my-cruise-control-api", "rebalance-operator.password").ok();
        Ok(Credentials {
            trusted: read("my-cluster-ca-cert", "ca.crt")?,
            identity: Some([own("crt")?, own("key")?]),
            login: password.map(|it| format!("rebalance-operator:{it}")),
        })
    }

    fn settings(&self, verifies_names: bool) -> TlsSettings {
        let keys = self.identity.clone().map(|[certificates, key]| StoreSource::Inline {
            certificates,
            key: Some(Secret::new(key)),
        });
        let trust = Some(StoreSource::Inline { certificates: self.trusted.clone(), key: None });
        TlsSettings { keys, trust, verifies_names, ..TlsSettings::read(&|_| None, &mut Vec::new()) }
    }

    /// The options of connections to Kafka. They check no names, because there is no DNS here.
    pub fn options(&self) -> TestResult<Options> {
        let tls = Some(self.settings(false));
        let settings = OutgoingSettings { protocol: Protocol::Ssl, tls, sasl: None };
        let security = Arc::new(ClientSecurity::load(&settings).map_err(Failure)?);
        Ok(Options { security, ..Options::default() })
    }

    /// Connects to a broker or controller at `host:port`.
    pub fn admin(&self, address: &str) -> TestResult<Admin> {
        Ok(Admin::over(Connection::connect(address, self.options()?)?))
    }

    /// Connects to `host:port`, and checks that the server's certificate has this name. Then it sends the request, if there is one,
    /// and reads until the server closes the connection.
    pub fn exchange(&self, address: &str, name: &str, request: &str) -> TestResult<String> {
        let exchange = || -> Result<String, Box<dyn Error>> {
            let config = tls::client(&self.settings(true))?.config;
            let mut connection = ClientConnection::new(config, name.to_owned().try_into()?)?;
            let (mut socket, mut response) = (TcpStream::connect(address)?, Vec::new());
            socket.set_read_timeout(Some(DEADLINE))?;
            connection.complete_io(&mut socket)?;
            if !request.is_empty() {
                let mut stream = StreamOwned::new(connection, socket);
                stream.write_all(request.as_bytes())?;
                match stream.read_to_end(&mut response) {
                    Err(error) if error.kind() != ErrorKind::UnexpectedEof => Err(error)?,
                    _ => {}
                }
            }
            Ok(String::from_utf8_lossy(&response).into_owned())
        };
        exchange().map_err(|error| Failure(format!("{name} at {address}: {error}")))
    }

    /// Sends a request such as `GET state?json=true` to the balancer on this host. Returns the status and the body.
    pub fn ask_balancer(&self, host: &str, request: &str) -> TestResult<(u16, String)> {
        let (method, path) = request.split_once(' ').unwrap_or(("GET", request));
        let login = self.login.iter().map(|it| STANDARD.encode(it));
        let login: String = login.map(|it| format!("Authorization: Basic {it}\r\n")).collect();
        let request = format!(
            "{method} /kafkacruisecontrol/{path} HTTP/1.1\r\nHost: {host}\r\n{login}Content-Length: 0\r\nConnection: close\r\n\r\n"
        );
        let response = self.exchange(&format!("{host}:9090"), "my-cruise-control", &request)?;
        let status = response.split(' ').nth(1).and_then(|it| it.parse().ok());
        let reply = status.zip(response.split_once("\r\n\r\n").map(|(_, it)| it.to_owned()));
        reply.ok_or_else(|| Failure(format!("the balancer responded with {response:?}")))
    }
}
