//! Wait queues. A notification means that a blocked operation may now succeed: data arrived, buffer
//! space was freed, or a child exited. It carries no data, so waiters check their condition again.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker};

/// Receives every notification of the queues to which it subscribes, as epoll does.
pub trait Subscriber {
    /// The queue that was subscribed to with `key` has been notified.
    fn on_notify(&self, key: u64);

    /// Whether the subscription competes with others for input, as with `EPOLLEXCLUSIVE`.
    fn is_exclusive(&self, key: u64) -> bool;

    /// Whether a notification would wake a thread.
    fn has_waiter(&self) -> bool;
}

#[derive(Default)]
pub struct WaitQueue {
    notifications: Cell<u64>,
    /// The waiters with their ids, in order of arrival.
    waiters: RefCell<Vec<(u64, Waker)>>,
    next_waiter_id: Cell<u64>,
    subscribers: RefCell<Vec<(Weak<dyn Subscriber>, u64)>>,
}

impl WaitQueue {
    /// Wakes all waiters.
    pub fn notify(&self) {
        self.wake(false);
    }

    /// Like [`WaitQueue::notify`], but skips the exclusive subscribers after one that wakes a thread.
    pub fn notify_of_input(&self) {
        self.wake(true);
    }

    pub fn has_waiters(&self) -> bool {
        !self.waiters.borrow().is_empty()
    }

    fn wake(&self, is_input: bool) {
        self.notifications.update(|count| count + 1);
        self.waiters.borrow_mut().drain(..).for_each(|(_, waker)| waker.wake());
        if self.subscribers.borrow().is_empty() {
            return;
        }
        self.subscribers.borrow_mut().retain(|(subscriber, _)| subscriber.strong_count() > 0);
        let subscribers = self.subscribers.borrow().clone();
        let mut is_taken = false;
        for (subscriber, key) in subscribers {
            let Some(subscriber) = subscriber.upgrade() else { continue };
            if is_input && subscriber.is_exclusive(key) {
                if is_taken {
                    continue;
                }
                is_taken = subscriber.has_waiter();
            }
            subscriber.on_notify(key);
        }
    }

    /// Completes at the next notification.
    pub fn notified(self: &Rc<Self>) -> Notified {
        any_notified([self.clone()])
    }

    pub fn subscribe(&self, subscriber: Weak<dyn Subscriber>, key: u64) {
        self.subscribers.borrow_mut().push((subscriber, key));
    }

    pub fn unsubscribe(&self, subscriber: &Weak<dyn Subscriber>, key: u64) {
        let mut subscribers = self.subscribers.borrow_mut();
        subscribers.retain(|(other, other_key)| *other_key != key || !other.ptr_eq(subscriber));
    }
}

/// Completes when any of the queues is notified after this call.
pub fn any_notified(queues: impl IntoIterator<Item = Rc<WaitQueue>>) -> Notified {
    let waiter = |queue: Rc<WaitQueue>| {
        queue.next_waiter_id.update(|id| id + 1);
        Waiter { id: queue.next_waiter_id.get(), seen: queue.notifications.get(), queue }
    };
    Notified(queues.into_iter().map(waiter).collect())
}

struct Waiter {
    queue: Rc<WaitQueue>,
    id: u64,
    /// The queue's notifications when the wait began.
    seen: u64,
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.queue.waiters.borrow_mut().retain(|(id, _)| *id != self.id);
    }
}

/// The future of [`any_notified`].
pub struct Notified(Vec<Waiter>);

impl Future for Notified {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.0.iter().any(|waiter| waiter.queue.notifications.get() != waiter.seen) {
            return Poll::Ready(());
        }
        for waiter in &self.0 {
            let mut waiters = waiter.queue.waiters.borrow_mut();
            match waiters.binary_search_by_key(&waiter.id, |(id, _)| *id) {
                Ok(index) => waiters[index].1.clone_from(cx.waker()),
                Err(index) => waiters.insert(index, (waiter.id, cx.waker().clone())),
            }
        }
        Poll::Pending
    }
}
