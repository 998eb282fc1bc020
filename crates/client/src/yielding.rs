//! A socket below TLS must not keep its thread for long.

use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Tokio gives a task 128 units before others run. This makes them 4 KB.
const BYTES_PER_UNIT: usize = 32;

/// A socket whose task lets others run after a few kilobytes. Tokio alone counts reads, and allows half a megabyte. A hostile peer
/// can fill that with 19,000 TLS key updates.
pub struct Yielding<S>(pub S);

impl<S: AsyncRead + Unpin> AsyncRead for Yielding<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.0).poll_read(cx, buffer);
        let unwatched = &mut Context::from_waker(Waker::noop());
        for _ in 0..(buffer.filled().len() - before) / BYTES_PER_UNIT {
            if pin!(tokio::task::coop::consume_budget()).poll(unwatched).is_pending() {
                break;
            }
        }
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Yielding<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

#[cfg(test)]
#[test]
fn long_input_needs_many_turns() {
    use tokio::io::AsyncReadExt;
    let mut reading = pin!(async {
        let mut socket = Yielding(tokio::io::repeat(0));
        for _ in 0..100 {
            socket.read_exact(&mut [0; 4096]).await.unwrap();
        }
    });
    let mut turns = 0;
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(std::future::poll_fn(
        |cx| {
            turns += 1;
            reading.as_mut().poll(cx)
        },
    ));
    assert!(turns >= 50, "{turns}");
}
