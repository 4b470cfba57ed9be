//! The file descriptors of simulated sockets, and their registrations with the epoll of a runtime.
//!
//! All processes of a run share one table. A number is never reused, so it does not depend on the
//! order in which an exiting runtime drops its tasks.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::os::fd::RawFd;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Wake, Waker};

use rustix::event::epoll::EventFlags;
use rustix::io::Errno;

use super::socket::{OptionName, Socket};
use crate::machine::poller::Poller;

/// Linux gives out the lowest free number, so no real descriptor gets this far.
pub(crate) const FIRST_FD: RawFd = 1 << 30;
/// All descriptors that a runtime has for itself. It is not in the table.
pub(crate) const RUNTIME_FD: RawFd = FIRST_FD;

thread_local! {
    static TABLE: RefCell<BTreeMap<RawFd, Rc<Entry>>> = RefCell::default();
    static LAST_FD: Cell<RawFd> = const { Cell::new(RUNTIME_FD) };
}

/// What duplicates of a descriptor share.
pub(crate) struct Description {
    pub socket: RefCell<Socket>,
    pub is_nonblocking: Cell<bool>,
    /// The values that `setsockopt` has been given.
    pub options: RefCell<BTreeMap<OptionName, Vec<u8>>>,
}

struct Entry {
    description: Rc<Description>,
    registration: RefCell<Option<Registration>>,
}

/// It is edge-triggered, as all of tokio's are.
struct Registration {
    interest: EventFlags,
    token: u64,
    /// The events that epoll has reported, and that have held ever since.
    reported: EventFlags,
    notifier: Arc<Notifier>,
    /// The notifier, as a waker.
    waker: Waker,
}

/// Puts a descriptor on the ready list.
struct Notifier {
    fd: RawFd,
    poller: Arc<Poller>,
    is_listed: AtomicBool,
}

impl Wake for Notifier {
    fn wake(self: Arc<Self>) {
        if !self.is_listed.swap(true, Relaxed) {
            self.poller.push_ready(self.fd);
        }
    }
}

impl Registration {
    /// The events that hold. The notifier waits for the others.
    fn poll(&self, description: &Description) -> EventFlags {
        let events = description.socket.borrow_mut().poll_events(&self.waker);
        events & (self.interest | EventFlags::ERR | EventFlags::HUP)
    }
}

pub(crate) fn is_simulated_fd(fd: RawFd) -> bool {
    fd >= FIRST_FD
}

fn insert(description: Rc<Description>) -> RawFd {
    LAST_FD.set(LAST_FD.get().checked_add(1).expect("a run opens fewer than 2^30 sockets"));
    let entry = Rc::new(Entry { description, registration: RefCell::new(None) });
    TABLE.with_borrow_mut(|table| table.insert(LAST_FD.get(), entry));
    LAST_FD.get()
}

fn find(fd: RawFd) -> io::Result<Rc<Entry>> {
    let entry = TABLE.try_with(|table| table.borrow().get(&fd).cloned());
    Ok(entry.ok().flatten().ok_or(Errno::BADF)?)
}

pub(crate) fn open(socket: Socket, is_nonblocking: bool) -> RawFd {
    insert(Rc::new(Description {
        socket: RefCell::new(socket),
        is_nonblocking: Cell::new(is_nonblocking),
        options: RefCell::default(),
    }))
}

pub(crate) fn duplicate(fd: RawFd) -> io::Result<RawFd> {
    Ok(insert(find(fd)?.description.clone()))
}

/// Does nothing for a descriptor that is not open, as on a thread without a run.
pub(crate) fn close(fd: RawFd) {
    // The socket is dropped only once the table is free again.
    drop(TABLE.try_with(|table| table.borrow_mut().remove(&fd)));
}

/// Makes a call on a socket.
pub(crate) fn with<T>(
    fd: RawFd,
    call: impl FnOnce(&Description) -> io::Result<T>,
) -> io::Result<T> {
    let entry = find(fd)?;
    let result = call(&entry.description);
    // tokio waits for the next edge after a short read, and not only after `EAGAIN`. So each call
    // must leave the notifier waiting, and must report what it has come across, such as a FIN.
    if let Some(registration) = &mut *entry.registration.borrow_mut() {
        let events = registration.poll(&entry.description);
        registration.reported &= events;
        if events != registration.reported {
            registration.waker.wake_by_ref();
        }
    }
    result
}

/// Registers a descriptor with a poller for some events and a token, or removes its registration.
pub(crate) fn watch(fd: RawFd, with: Option<(Arc<Poller>, (u32, u64))>) -> io::Result<()> {
    let registration = with.map(|(poller, (interest, token))| {
        let notifier = Arc::new(Notifier { fd, poller, is_listed: false.into() });
        let interest = EventFlags::from_bits_retain(interest);
        Registration {
            interest,
            token,
            reported: EventFlags::empty(),
            waker: notifier.clone().into(),
            notifier,
        }
    });
    let entry = find(fd)?;
    // The first look at the socket is that of the next `epoll_wait`.
    registration.iter().for_each(|it| it.waker.wake_by_ref());
    entry.registration.replace(registration);
    Ok(())
}

/// The events and the token of a descriptor from the ready list, if it has any events.
pub(crate) fn take_events(fd: RawFd) -> Option<(u32, u64)> {
    let entry = find(fd).ok()?;
    let mut registration = entry.registration.borrow_mut();
    let registration = registration.as_mut()?;
    registration.notifier.is_listed.store(false, Relaxed);
    registration.reported = registration.poll(&entry.description);
    (!registration.reported.is_empty()).then(|| (registration.reported.bits(), registration.token))
}
