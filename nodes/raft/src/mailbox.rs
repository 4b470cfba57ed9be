//! A multi-producer, single-consumer queue for processing one batch per loop iteration. The reader
//! takes all queued items by swapping two vectors, and is woken once however many items arrive
//! while it sleeps. Nothing is allocated per item once the vectors have grown. The queue is
//! unbounded because its producers are bounded: messages by the in-flight window, and proposals by
//! their callers.

use host::Mutex;
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll, Waker};

struct MailboxState<T> {
    queue: Vec<T>,
    waker: Option<Waker>,
    closed: bool,
}

/// Wakes the reader after the lock is released, because the reader takes the lock when it runs.
fn unlock_and_wake<T>(mut state: MutexGuard<'_, MailboxState<T>>) {
    let waker = state.waker.take();
    drop(state);
    if let Some(waker) = waker {
        waker.wake();
    }
}

/// A handle to the queue. Clones refer to the same queue.
pub(crate) struct Mailbox<T>(Arc<Mutex<MailboxState<T>>>);

impl<T> Clone for Mailbox<T> {
    fn clone(&self) -> Self {
        Mailbox(self.0.clone())
    }
}

impl<T> Mailbox<T> {
    pub(crate) fn new() -> Mailbox<T> {
        Mailbox(Arc::new(Mutex::new(MailboxState {
            queue: Vec::new(),
            waker: None,
            closed: false,
        })))
    }

    /// Adds an item, or returns it if the mailbox is closed.
    pub(crate) fn push(&self, item: T) -> Result<(), T> {
        let mut inner = self.0.lock();
        if inner.closed {
            return Err(item);
        }
        inner.queue.push(item);
        unlock_and_wake(inner);
        Ok(())
    }

    /// Moves all `items` into the queue, but wakes the reader only if `urgent` returns true.
    /// Otherwise the reader sees them on its next poll. `urgent` runs under the lock, so no wake-up
    /// is lost: if the reader sets a flag and then polls, either `urgent` sees the flag or the poll
    /// sees the items.
    pub(crate) fn push_all_wake_if(&self, items: &mut Vec<T>, urgent: impl FnOnce() -> bool) {
        let mut inner = self.0.lock();
        if inner.closed {
            drop(inner);
            items.clear();
            return;
        }
        inner.queue.append(items);
        if urgent() {
            unlock_and_wake(inner);
        }
    }

    /// Moves all `items` into the queue. Returns false if they were dropped because the mailbox is
    /// closed.
    pub(crate) fn push_all(&self, items: &mut Vec<T>) -> bool {
        if items.is_empty() {
            return true;
        }
        let mut inner = self.0.lock();
        if inner.closed {
            drop(inner);
            items.clear();
            return false;
        }
        inner.queue.append(items);
        unlock_and_wake(inner);
        true
    }

    /// Moves all queued items into `out`, which must be empty. Yields `false` once the mailbox is
    /// closed and empty.
    pub(crate) fn poll_recv_all(&self, cx: &mut Context<'_>, out: &mut Vec<T>) -> Poll<bool> {
        assert!(out.is_empty(), "the previous batch must be consumed first");
        let mut inner = self.0.lock();
        if !inner.queue.is_empty() {
            std::mem::swap(&mut inner.queue, out);
            return Poll::Ready(true);
        }
        if inner.closed {
            return Poll::Ready(false);
        }
        if !inner.waker.as_ref().is_some_and(|w| w.will_wake(cx.waker())) {
            inner.waker = Some(cx.waker().clone());
        }
        Poll::Pending
    }

    /// Waits for items and moves them into `out`. Returns false once the mailbox is closed and
    /// empty.
    pub(crate) async fn recv_all(&self, out: &mut Vec<T>) -> bool {
        std::future::poll_fn(|cx| self.poll_recv_all(cx, out)).await
    }

    /// Takes all queued items without waiting.
    pub(crate) fn try_recv_all(&self) -> Vec<T> {
        std::mem::take(&mut self.0.lock().queue)
    }

    /// Returns whether the mailbox rejects new items.
    pub(crate) fn is_closed(&self) -> bool {
        self.0.lock().closed
    }

    /// Rejects further items. Queued items can still be taken.
    pub(crate) fn close(&self) {
        let mut inner = self.0.lock();
        inner.closed = true;
        unlock_and_wake(inner);
    }

    /// Closes the mailbox and drops the queued items.
    pub(crate) fn close_and_clear(&self) {
        self.close();
        drop(self.try_recv_all());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_delivered_in_order_before_close() {
        let mailbox = Mailbox::new();
        let mut cx = Context::from_waker(Waker::noop());
        let mut out = Vec::new();
        assert!(mailbox.poll_recv_all(&mut cx, &mut out).is_pending());
        mailbox.push(1).unwrap();
        assert!(mailbox.push_all(&mut vec![2, 3]));
        mailbox.close();
        assert_eq!(mailbox.push(4), Err(4));
        assert_eq!(mailbox.poll_recv_all(&mut cx, &mut out), Poll::Ready(true));
        assert_eq!(out, [1, 2, 3]);
        out.clear();
        assert_eq!(mailbox.poll_recv_all(&mut cx, &mut out), Poll::Ready(false));
    }
}
