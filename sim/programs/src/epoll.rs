//! `epoll`, implemented with a ready list. A notified fd is appended to the list. A waiter takes
//! fds from the front, checks that each is really ready, and requeues it unless it is
//! edge-triggered. Linux uses the same algorithm, so the events and their order match. Source:
//! epoll(7), fs/eventpoll.c.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use crate::bell::{Bell, Watcher, any_until, lock};
use crate::call::{Call, calls, int, long};
use crate::clock::timespec_if;
use crate::descriptor::{Descriptor, Object};
use crate::errno::{Errno, INVALID, MISSING, Outcome};
use crate::signals::let_through;

calls! {
    SYS_epoll_create1 => create1,
    SYS_epoll_ctl => ctl,
    SYS_epoll_wait | SYS_epoll_pwait => wait,
    SYS_epoll_pwait2 => wait2;
    SYS_epoll_create() => create1,
}

const ALWAYS: u32 = (libc::EPOLLERR | libc::EPOLLHUP) as u32;

struct Interest {
    number: i32,
    open: Weak<Descriptor>,
    events: u32,
    data: u64,
    listed: bool,
}

#[derive(Default)]
struct Inner {
    interests: BTreeMap<u64, Interest>,
    list: VecDeque<u64>,
    next: u64,
}

/// An event queue.
pub struct Epoll {
    pub bell: Arc<Bell>,
    inner: Mutex<Inner>,
    me: Weak<Epoll>,
}

impl Watcher for Epoll {
    fn rung(&self, key: u64) {
        {
            let mut inner = lock(&self.inner);
            let Some(interest) = inner.interests.get_mut(&key) else { return };
            if std::mem::replace(&mut interest.listed, true) {
                return;
            }
            inner.list.push_back(key);
        }
        self.bell.ring();
    }
}

impl Epoll {
    pub fn new() -> Arc<Epoll> {
        Arc::new_cyclic(|me| Epoll {
            bell: Arc::default(),
            inner: Mutex::default(),
            me: me.clone(),
        })
    }

    fn find(&self, number: i32, open: &Arc<Descriptor>) -> Option<u64> {
        let inner = lock(&self.inner);
        let same =
            |i: &Interest| i.number == number && std::ptr::eq(i.open.as_ptr(), Arc::as_ptr(open));
        inner.interests.iter().find(|(_, interest)| same(interest)).map(|(key, _)| *key)
    }

    fn add(&self, number: i32, open: &Arc<Descriptor>, events: u32, data: u64) {
        let key = {
            let mut inner = lock(&self.inner);
            inner.next += 1;
            let key = inner.next;
            let interest =
                Interest { number, open: Arc::downgrade(open), events, data, listed: false };
            inner.interests.insert(key, interest);
            key
        };
        let me: Weak<dyn Watcher> = self.me.clone();
        open.bell().watch(me, key);
        self.look(key, open);
    }

    fn change(&self, key: u64, open: &Arc<Descriptor>, events: u32, data: u64) {
        if let Some(interest) = lock(&self.inner).interests.get_mut(&key) {
            (interest.events, interest.data) = (events, data);
        }
        self.look(key, open);
    }

    /// What is ready from the start is told too.
    fn look(&self, key: u64, open: &Descriptor) {
        if open.ready() != 0 {
            self.rung(key);
        }
    }

    fn remove(&self, key: u64, open: &Descriptor) {
        let me: Weak<dyn Watcher> = self.me.clone();
        open.bell().unwatch(&me, key);
        let mut inner = lock(&self.inner);
        inner.interests.remove(&key);
        inner.list.retain(|k| *k != key);
    }

    /// Up to so many events: (what, and the program's word for it).
    fn collect(&self, most: usize) -> Vec<(u32, u64)> {
        let mut found = Vec::new();
        let mut back = Vec::new();
        while found.len() < most {
            let Some((key, open, events, data)) = self.first() else { break };
            let Some(open) = open else { continue };
            let ready = open.ready() & (events | ALWAYS);
            let mut inner = lock(&self.inner);
            let Some(interest) = inner.interests.get_mut(&key) else { continue };
            if ready == 0 {
                continue;
            }
            found.push((ready, data));
            if events & libc::EPOLLONESHOT as u32 != 0 {
                // Until it is asked for again; not even errors are told.
                interest.events = libc::EPOLLONESHOT as u32;
            } else if events & libc::EPOLLET as u32 == 0 {
                interest.listed = true;
                back.push(key);
            }
        }
        lock(&self.inner).list.extend(back);
        found
    }

    /// Takes the first of the list; its descriptor is missing if it was closed.
    #[allow(clippy::type_complexity)]
    fn first(&self) -> Option<(u64, Option<Arc<Descriptor>>, u32, u64)> {
        let mut inner = lock(&self.inner);
        let key = inner.list.pop_front()?;
        let interest = inner.interests.get_mut(&key)?;
        interest.listed = false;
        let open = interest.open.upgrade();
        let events = interest.events;
        let data = interest.data;
        let armed = events != libc::EPOLLONESHOT as u32;
        if open.is_none() {
            inner.interests.remove(&key);
        }
        Some((key, open.filter(|_| armed), events, data))
    }

    pub fn ready(&self) -> u32 {
        if lock(&self.inner).list.is_empty() { 0 } else { libc::EPOLLIN as u32 }
    }
}

async fn create1(call: Call) -> Outcome {
    call.give(Object::Epoll(Epoll::new()), call.int(0) | libc::O_RDWR)
}

async fn ctl(call: Call) -> Outcome {
    let queue = call.open(0)?;
    let open = call.open(2)?;
    let Object::Epoll(epoll) = &queue.object else { return Err(INVALID) };
    let unwatched = matches!(open.object, Object::File(_) | Object::Folder(_) | Object::Text(_));
    if unwatched || matches!(open.object, Object::Null | Object::Zero) {
        return Err(Errno(libc::EPERM));
    }
    let number = call.int(2);
    let there = epoll.find(call.int(2), &open);
    let event = || -> Outcome<(u32, u64)> {
        let bytes = call.read(call.args[3], 12)?;
        Ok((int(&bytes[..4]), long(&bytes[4..])))
    };
    match (call.int(1), there) {
        (libc::EPOLL_CTL_ADD, Some(_)) => return Err(Errno(libc::EEXIST)),
        (libc::EPOLL_CTL_ADD, None) => {
            let (events, data) = event()?;
            epoll.add(number, &open, events, data);
        }
        (libc::EPOLL_CTL_MOD, Some(key)) => {
            let (events, data) = event()?;
            epoll.change(key, &open, events, data);
        }
        (libc::EPOLL_CTL_DEL, Some(key)) => epoll.remove(key, &open),
        (libc::EPOLL_CTL_MOD | libc::EPOLL_CTL_DEL, None) => return Err(MISSING),
        _ => return Err(INVALID),
    }
    Ok(0)
}

async fn wait(call: Call) -> Outcome {
    let within = u64::try_from(call.int(3)).ok().map(Duration::from_millis);
    // The kernel reads a mask only with the call that has one.
    let mask = if call.number == libc::SYS_epoll_pwait { call.args[4] } else { 0 };
    events(&call, within, mask).await
}

async fn wait2(call: Call) -> Outcome {
    events(&call, timespec_if(&call, call.args[3])?, call.args[4]).await
}

async fn events(call: &Call, within: Option<Duration>, mask: u64) -> Outcome {
    let queue = call.open(0)?;
    let clock = call.machine.host.clock();
    let Object::Epoll(epoll) = &queue.object else { return Err(INVALID) };
    let most = usize::try_from(call.int(2)).ok().filter(|most| *most > 0).ok_or(INVALID)?;
    let until = within.map(|within| clock.now() + within);
    let mut bells = vec![epoll.bell.clone()];
    if mask != 0 {
        bells.push(call.process().bell.clone());
    }
    loop {
        let_through(call, mask)?;
        let found = epoll.collect(most);
        if within.is_some_and(|within| within.is_zero()) {
            call.looked(!found.is_empty()).await;
        }
        if !found.is_empty() {
            let bytes = found.iter().flat_map(|(events, data)| {
                events.to_le_bytes().into_iter().chain(data.to_le_bytes())
            });
            call.write(call.args[1], &bytes.collect::<Vec<u8>>())?;
            return Ok(found.len() as i64);
        }
        if !any_until(&clock, bells.clone(), until).await {
            return Ok(0);
        }
    }
}
