use crate::KStr;
use crate::generated::api::{APIS, ApiInfo, CONTROLLER_LISTENER_APIS};
use crate::messages::FetchRequest;
use quorate_base::NodeId;
use std::fmt;
use std::ops::RangeInclusive;

pub use crate::generated::api::{AnyRequest, AnyResponse, ApiKey, ControllerRequest};

/// A request message, and the message that responds to it.
pub trait Request: Into<AnyRequest> {
    /// The response message of the same API.
    type Response;

    /// The response as that message; `None` if it belongs to another API.
    fn response(response: AnyResponse) -> Option<Self::Response>;
}

/// A response with an error code for the whole request.
pub trait ErrorResponse {
    /// The response to a request that failed. Without a message, its field has Kafka's default. Without such a field, the
    /// message is dropped.
    fn from_error(error_code: i16, message: Option<KStr>) -> Self;
}

impl FetchRequest {
    /// The replica that fetches, or a negative id if the fetch is anonymous. Version 15 has moved this field.
    pub fn fetching_replica(&self) -> NodeId {
        NodeId(self.replica_id.max(self.replica_state.replica_id))
    }
}

impl ApiKey {
    /// The API of that key.
    pub fn from_i16(key: i16) -> Option<ApiKey> {
        let at = APIS.binary_search_by_key(&key, |info| info.key.id()).ok()?;
        APIS.get(at).map(|info| info.key)
    }

    /// All APIs, by ascending key.
    pub fn all() -> impl Iterator<Item = ApiKey> {
        APIS.iter().map(|info| info.key)
    }

    /// Kafka's key.
    pub const fn id(self) -> i16 {
        self as i16
    }

    fn info(self) -> &'static ApiInfo {
        let at = APIS.binary_search_by_key(&self.id(), |info| info.key.id());
        // The table is generated from the same list as the enum.
        at.ok().and_then(|at| APIS.get(at)).expect("every API is in the table")
    }

    /// Kafka's name, as in `CreateTopics`.
    pub fn name(self) -> &'static str {
        self.info().name
    }

    /// The versions that exist; those marked unstable upstream are left out.
    pub fn versions(self) -> RangeInclusive<i16> {
        let info = self.info();
        info.min..=info.max
    }

    /// Whether a version of this API uses the flexible encoding.
    pub fn is_flexible(self, version: i16) -> bool {
        version >= self.info().flexible_from
    }

    /// The version of the request header: 2 from the first flexible version on, 1 before.
    pub fn request_header_version(self, version: i16) -> i16 {
        if self.is_flexible(version) { 2 } else { 1 }
    }

    /// The version of the response header: 1 from the first flexible version on, 0 before. The response to ApiVersions
    /// always has 0, so that clients of all versions can read it.
    pub fn response_header_version(self, version: i16) -> i16 {
        i16::from(self != ApiKey::ApiVersions && self.is_flexible(version))
    }

    /// Whether a controller serves this API on its listener.
    pub fn is_on_controller_listener(self) -> bool {
        self.info().controller
    }

    /// Whether a broker serves this API on its listeners.
    pub fn is_on_broker_listener(self) -> bool {
        self.info().broker
    }
}

impl fmt::Display for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// What a controller advertises: API, oldest and newest version, by ascending key. The same as in Kafka 4.4.0.
pub fn controller_listener_apis() -> &'static [(ApiKey, i16, i16)] {
    CONTROLLER_LISTENER_APIS
}
