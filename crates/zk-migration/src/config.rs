//! What the driver knows about its own controller.

use crate::PasswordCipher;
use quorate_base::NodeId;
use quorate_metadata::{Image, Str};
use quorate_protocol::MetadataRecord;

/// The settings of the driver.
pub struct DriverConfig {
    /// `node.id`.
    pub node_id: NodeId,
    /// The cluster id, as formatted.
    pub cluster_id: String,
    /// The listener on which brokers get requests.
    pub listener: Str,
    /// Whether this controller checks ACLs.
    pub has_authorizer: bool,
    /// Whether the log of an idle leader grows.
    pub has_no_ops: bool,
    /// Converts the passwords in the settings of brokers.
    pub cipher: Box<dyn PasswordCipher + Send>,
    /// Checks that the controllers can still call each other after the copy.
    pub lockout: LockoutCheck,
}

/// Takes the metadata before and after a copy, and its records, of which it may remove some. The error says why the copy must wait.
pub type LockoutCheck =
    Box<dyn Fn(&Image, &Image, &mut Vec<MetadataRecord>) -> Result<(), String> + Send>;
