//! `epoll`, implemented with a ready list. A notified file is appended to the list. A waiter takes
//! files from the front, checks that each is really ready, and requeues it unless it is
//! edge-triggered. Linux uses the same algorithm, so the events and their order match. Source:
//! epoll(7), fs/eventpoll.c.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::{Rc, Weak};

use super::{FileKind, OpenFile};
use crate::abi::structs::epoll_event;
use crate::abi::{Errno, Events, Fd, SysResult};
use crate::process::{Process, Thread};
use crate::sched::{Subscriber, WaitQueue};

#[derive(Default)]
struct Interest {
    file: Weak<OpenFile>,
    /// The events to report. None after a one-shot event.
    events: Events,
    data: u64,
    is_on_ready_list: bool,
}

impl Interest {
    fn ready_events(&self, poller: &Thread) -> Events {
        self.file.upgrade().map_or(Events::empty(), |file| file.readiness(poller) & self.events)
    }
}

/// An epoll instance.
#[derive(Default)]
pub struct Epoll {
    pub waiters: Rc<WaitQueue>,
    interests: RefCell<BTreeMap<u64, Interest>>,
    /// The keys of the interests that were added with each descriptor. A descriptor has several if
    /// it was reused while its old file stayed open elsewhere.
    keys_by_fd: RefCell<BTreeMap<Fd, Vec<u64>>>,
    ready_list: RefCell<VecDeque<u64>>,
    next_key: Cell<u64>,
    /// The process that has last looked for events.
    last_poller: RefCell<Weak<Process>>,
}

impl Subscriber for Epoll {
    fn on_notify(&self, key: u64) {
        let mut interests = self.interests.borrow_mut();
        let Some(interest) = interests.get_mut(&key) else { return };
        if !std::mem::replace(&mut interest.is_on_ready_list, true) {
            self.ready_list.borrow_mut().push_back(key);
        }
        drop(interests);
        self.waiters.notify();
    }

    fn is_exclusive(&self, key: u64) -> bool {
        let interests = self.interests.borrow();
        interests
            .get(&key)
            .is_some_and(|it| it.events.contains(Events::EPOLLEXCLUSIVE | Events::EPOLLIN))
    }

    fn has_waiter(&self) -> bool {
        let poller = self.last_poller.borrow().upgrade();
        self.waiters.has_waiters() && poller.is_some_and(|process| !process.is_stopped.get())
    }
}

impl Epoll {
    /// Finds the key of an interest, and forgets the descriptor's interests in closed files.
    fn find(&self, fd: Fd, file: &Rc<OpenFile>) -> Option<u64> {
        let mut interests = self.interests.borrow_mut();
        let mut keys_by_fd = self.keys_by_fd.borrow_mut();
        let keys = keys_by_fd.get_mut(&fd)?;
        keys.retain(|key| {
            let is_open = interests[key].file.strong_count() > 0;
            if !is_open {
                interests.remove(key);
            }
            is_open
        });
        keys.iter().copied().find(|key| interests[key].file.as_ptr() == Rc::as_ptr(file))
    }

    /// Whether this instance is `other`, or watches it directly or indirectly.
    fn reaches(&self, other: &Epoll) -> bool {
        let interests = self.interests.borrow();
        let mut files = interests.values().filter_map(|interest| interest.file.upgrade());
        std::ptr::eq(self, other)
            || files
                .any(|file| matches!(&file.kind, FileKind::Epoll(epoll) if epoll.reaches(other)))
    }

    pub fn add(
        self: &Rc<Self>,
        poller: &Thread,
        fd: Fd,
        file: &Rc<OpenFile>,
        event: epoll_event,
    ) -> SysResult {
        if self.find(fd, file).is_some() {
            return Err(Errno::EEXIST);
        }
        if matches!(&file.kind, FileKind::Epoll(epoll) if epoll.reaches(self)) {
            return Err(Errno::ELOOP);
        }
        let key = self.next_key.replace(self.next_key.get() + 1);
        let interest = Interest { file: Rc::downgrade(file), ..Interest::default() };
        self.interests.borrow_mut().insert(key, interest);
        self.keys_by_fd.borrow_mut().entry(fd).or_default().push(key);
        for queue in file.wait_queues(poller) {
            queue.subscribe(self.as_subscriber(), key);
        }
        self.modify(poller, fd, file, event)
    }

    fn as_subscriber(self: &Rc<Self>) -> Weak<dyn Subscriber> {
        Rc::<Epoll>::downgrade(self)
    }

    pub fn modify(
        &self,
        poller: &Thread,
        fd: Fd,
        file: &Rc<OpenFile>,
        event: epoll_event,
    ) -> SysResult {
        let key = self.find(fd, file).ok_or(Errno::ENOENT)?;
        let events = Events::from_bits_retain(event.events) | Events::EPOLLERR | Events::EPOLLHUP;
        self.interests.borrow_mut().entry(key).and_modify(|interest| {
            interest.events = events;
            interest.data = event.data;
        });
        if file.readiness(poller).intersects(events) {
            self.on_notify(key);
        }
        Ok(())
    }

    pub fn remove(self: &Rc<Self>, poller: &Thread, fd: Fd, file: &Rc<OpenFile>) -> SysResult {
        let key = self.find(fd, file).ok_or(Errno::ENOENT)?;
        for queue in file.wait_queues(poller) {
            queue.unsubscribe(&self.as_subscriber(), key);
        }
        self.interests.borrow_mut().remove(&key);
        self.keys_by_fd.borrow_mut().entry(fd).or_default().retain(|other| *other != key);
        Ok(())
    }

    /// Takes up to `limit` events.
    pub fn take_events(&self, poller: &Thread, limit: usize) -> Vec<epoll_event> {
        self.last_poller.replace(Rc::downgrade(&poller.process));
        let mut interests = self.interests.borrow_mut();
        let mut ready_list = self.ready_list.borrow_mut();
        let mut events = Vec::new();
        let mut level_triggered = Vec::new();
        while events.len() < limit {
            let Some(key) = ready_list.pop_front() else { break };
            let Some(interest) = interests.get_mut(&key) else { continue };
            interest.is_on_ready_list = false;
            let ready = interest.ready_events(poller);
            if ready.is_empty() {
                continue;
            }
            events.push(epoll_event { events: ready.bits(), data: interest.data });
            if interest.events.contains(Events::EPOLLONESHOT) {
                interest.events = Events::empty();
            } else if !interest.events.contains(Events::EPOLLET) {
                interest.is_on_ready_list = true;
                level_triggered.push(key);
            }
        }
        ready_list.extend(level_triggered);
        events
    }

    /// The files that the instance watches.
    pub fn watched_files(&self) -> Vec<Rc<OpenFile>> {
        self.interests.borrow().values().filter_map(|interest| interest.file.upgrade()).collect()
    }

    pub fn has_events(&self, poller: &Thread) -> bool {
        let interests = self.interests.borrow();
        let ready_list = self.ready_list.borrow();
        let mut listed = ready_list.iter().filter_map(|key| interests.get(key));
        listed.any(|interest| !interest.ready_events(poller).is_empty())
    }
}
