//! The error for a part of a request, as in responses.

use quorate_protocol::{ErrorCode, KStr};

/// An error code with a message for the client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ApiError {
    /// The protocol's error code, never `None`.
    pub error: ErrorCode,
    /// What is wrong, with names and numbers. `None` if Kafka sends only the code, for which clients have their own
    /// text.
    pub message: Option<String>,
}

/// Limits the message. A request may contain thousands of partitions of one topic, whose name may have 32,767 bytes,
/// and each error would repeat it.
const MESSAGE_BYTES_MAX: usize = 1000;

impl ApiError {
    /// An error with its own message. Only the beginning of a long one is kept.
    pub fn new(error: ErrorCode, message: impl Into<String>) -> ApiError {
        let mut message = message.into();
        if message.len() > MESSAGE_BYTES_MAX {
            message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
            message.push_str("...");
            message.shrink_to_fit();
        }
        ApiError { error, message: Some(message) }
    }

    /// An error with the general message for its code.
    pub fn from_code(error: ErrorCode) -> ApiError {
        ApiError::new(error, error.message())
    }

    /// An error without a message.
    pub fn without_message(error: ErrorCode) -> ApiError {
        ApiError { error, message: None }
    }

    /// The error for a request that would write too many records (KIP-455's and Kafka's limit of 10,000).
    pub fn too_many_records() -> ApiError {
        ApiError::new(
            ErrorCode::PolicyViolation,
            format!(
                "The request would change more than {} things at once; send it in several requests.",
                crate::MAX_RECORDS_PER_USER_OP
            ),
        )
    }

    /// The code in the response.
    pub fn code(&self) -> i16 {
        self.error.code()
    }

    /// The message in the response.
    pub fn text(&self) -> Option<KStr> {
        self.message.as_deref().map(KStr::from)
    }
}

/// At most 255 bytes of a name, for a message that each partition of a request gets. No topic has a longer name.
pub fn cut_name(name: &str) -> &str {
    &name[..name.floor_char_boundary(255)]
}

/// Code and message of a result: zero and none if it succeeded.
pub fn code_and_text<T>(outcome: &Result<T, ApiError>) -> (i16, Option<KStr>) {
    match outcome {
        Ok(_) => (ErrorCode::None.code(), None),
        Err(refusal) => (refusal.code(), refusal.text()),
    }
}
