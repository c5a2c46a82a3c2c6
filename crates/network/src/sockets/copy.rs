//! Copies bytes in both directions between two connections until both sides have finished.
//!
//! An idle connection holds no buffer. Bytes are read into a buffer shared by all connections of the thread,
//! and only those that the other side does not accept at once are stored with the connection. So ten thousand
//! idle connections need little more memory than their sockets.

use crate::limits::READ_BUFFER_BYTES;
use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

thread_local! {
    static SHARED_BUFFER: RefCell<Box<[u8]>> = RefCell::new(vec![0; READ_BUFFER_BYTES].into_boxed_slice());
}

/// Calls `work` with this thread's shared buffer.
pub(crate) fn with_shared_buffer<T>(work: impl FnOnce(&mut [u8]) -> T) -> T {
    SHARED_BUFFER.with_borrow_mut(|shared| work(shared))
}

/// Copies bytes between `client` and `replica` until both directions have ended. When one side finishes
/// sending, the end is passed on and the other direction stays open. Transferred bytes are added to `sent` and
/// `received` as they pass. An error on either side ends both directions; the caller then resets the
/// connections.
pub(crate) async fn copy_both_ways<C, R>(
    client: &mut C,
    replica: &mut R,
    sent: &AtomicU64,
    received: &AtomicU64,
) -> io::Result<()>
where
    C: AsyncRead + AsyncWrite + Unpin,
    R: AsyncRead + AsyncWrite + Unpin,
{
    let (mut sending, mut receiving) = (Direction::default(), Direction::default());
    poll_fn(|cx| {
        let sending = sending.poll(cx, client, replica, sent)?;
        let receiving = receiving.poll(cx, replica, client, received)?;
        if sending.is_ready() && receiving.is_ready() { Poll::Ready(Ok(())) } else { Poll::Pending }
    })
    .await
}

/// One direction of the copy.
#[derive(Debug, Default)]
struct Direction {
    /// Bytes that have been read but not fully written; the first `written` of them are done.
    unwritten: Vec<u8>,
    written: usize,
    unflushed: bool,
    state: CopyState,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum CopyState {
    #[default]
    Copying,
    Ending,
    Ended,
}

impl Direction {
    fn poll<R, W>(
        &mut self,
        cx: &mut Context<'_>,
        reader: &mut R,
        writer: &mut W,
        count: &AtomicU64,
    ) -> Poll<io::Result<()>>
    where
        R: AsyncRead + Unpin,
        W: AsyncWrite + Unpin,
    {
        loop {
            ready!(self.poll_write_unwritten(cx, writer))?;
            match self.state {
                CopyState::Ended => return Poll::Ready(Ok(())),
                CopyState::Ending => {
                    ready!(Pin::new(&mut *writer).poll_shutdown(cx))?;
                    self.state = CopyState::Ended;
                }
                CopyState::Copying => match self.poll_copy(cx, reader, writer, count)? {
                    Poll::Ready(0) => self.state = CopyState::Ending,
                    Poll::Ready(_) => {}
                    Poll::Pending => return self.poll_flush(cx, writer),
                },
            }
        }
    }

    /// Writes the remaining bytes of an earlier read.
    fn poll_write_unwritten<W: AsyncWrite + Unpin>(
        &mut self,
        cx: &mut Context<'_>,
        writer: &mut W,
    ) -> Poll<io::Result<()>> {
        while self.written < self.unwritten.len() {
            let n = ready!(Pin::new(&mut *writer).poll_write(cx, &self.unwritten[self.written..]))?;
            if n == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.written += n;
        }
        if self.written > 0 {
            self.unwritten = Vec::new();
            self.written = 0;
        }
        Poll::Ready(Ok(()))
    }

    /// Reads once and writes as much as possible without waiting. Returns the number of bytes read.
    fn poll_copy<R, W>(
        &mut self,
        cx: &mut Context<'_>,
        reader: &mut R,
        writer: &mut W,
        count: &AtomicU64,
    ) -> io::Result<Poll<usize>>
    where
        R: AsyncRead + Unpin,
        W: AsyncWrite + Unpin,
    {
        SHARED_BUFFER.with_borrow_mut(|shared| {
            let mut buffer = ReadBuf::new(shared);
            match Pin::new(reader).poll_read(cx, &mut buffer)? {
                Poll::Pending => return Ok(Poll::Pending),
                Poll::Ready(()) => {}
            }
            let bytes = buffer.filled();
            if bytes.is_empty() {
                return Ok(Poll::Ready(0));
            }
            count.fetch_add(bytes.len() as u64, Ordering::Relaxed);
            self.unflushed = true;
            let n = match Pin::new(writer).poll_write(cx, bytes)? {
                Poll::Ready(n) => n,
                Poll::Pending => 0,
            };
            if n < bytes.len() {
                self.unwritten = bytes[n..].to_vec();
            }
            Ok(Poll::Ready(bytes.len()))
        })
    }

    /// Flushes the writer while there is nothing to read, so that no written bytes stay in a buffer.
    fn poll_flush<W: AsyncWrite + Unpin>(
        &mut self,
        cx: &mut Context<'_>,
        writer: &mut W,
    ) -> Poll<io::Result<()>> {
        if self.unflushed {
            ready!(Pin::new(writer).poll_flush(cx))?;
            self.unflushed = false;
        }
        Poll::Pending
    }
}
