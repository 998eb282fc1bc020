//! Limits the memory of responses that clients have not read yet.

use super::http::text_response;
use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::{Response, StatusCode};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// No large response is added once the others have this many bytes. So one response of any size can always be sent.
const BYTES_MAX: usize = 128 << 20;
/// Smaller responses are always sent, such as those for the polls of an operator. The number of connections limits them.
const SMALL_BYTES: usize = 256 << 10;

/// The bytes of the large responses of one port.
#[derive(Clone, Default)]
pub(super) struct Unsent(Arc<AtomicUsize>);

/// A body that counts until it is sent, or its connection is closed.
struct Counted(Bytes, Unsent);

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.1.0.fetch_sub(self.0.len(), Relaxed);
    }
}

impl Unsent {
    /// Counts a response, or replaces it by status 503. The request must be one that its client can repeat.
    pub(super) async fn admit(&self, response: Response<Full<Bytes>>) -> Response<Full<Bytes>> {
        let (parts, body) = response.into_parts();
        let Ok(body) = body.collect().await;
        let mut body = body.to_bytes();
        if body.len() > SMALL_BYTES {
            let others = self.0.fetch_add(body.len(), Relaxed);
            body = Bytes::from_owner(Counted(body, self.clone()));
            if others >= BYTES_MAX {
                let why =
                    "Other clients have not read their large responses yet. Try again later.\n";
                return text_response(StatusCode::SERVICE_UNAVAILABLE, why.to_owned());
            }
        }
        Response::from_parts(parts, Full::new(body))
    }
}

#[cfg(test)]
#[tokio::test]
async fn unread_responses_have_a_limit() {
    let unsent = Unsent::default();
    let respond = |bytes| unsent.admit(Response::new(Full::new(Bytes::from(vec![0; bytes]))));
    let unread = respond(BYTES_MAX + 1).await;
    assert_eq!(unread.status(), StatusCode::OK);
    assert_eq!(respond(SMALL_BYTES + 1).await.status(), StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(respond(SMALL_BYTES).await.status(), StatusCode::OK);
    drop(unread);
    assert_eq!(respond(SMALL_BYTES + 1).await.status(), StatusCode::OK);
    assert_eq!(unsent.0.load(Relaxed), 0);
}
