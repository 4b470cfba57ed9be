//! Carries one direction of a TCP connection within a host. It has no latency, but partial segments
//! wait as they do between hosts.

use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::time::Duration;

use bytes::Bytes;
use host::simulated::nagle::Coalescer;

use super::Network;
use super::stream::Stream;
use crate::sched::TaskGuard;

/// The payload of a full segment: half of the initial window, because the MTU is larger.
const SEGMENT_BYTES: u64 = 32_768;

pub(super) struct LoopbackSender {
    network: Rc<Network>,
    peer: Weak<Stream>,
    coalescer: RefCell<Coalescer>,
    timer: RefCell<Option<TaskGuard>>,
}

impl LoopbackSender {
    pub fn new(network: &Rc<Network>, peer: &Rc<Stream>) -> Rc<LoopbackSender> {
        Rc::new(LoopbackSender {
            network: network.clone(),
            peer: Rc::downgrade(peer),
            coalescer: RefCell::new(Coalescer::new(SEGMENT_BYTES)),
            timer: RefCell::default(),
        })
    }

    fn now_ns(&self) -> u64 {
        let host = &self.network.host;
        host.virtual_time_ns().unwrap_or_else(|| host.now().0)
    }

    pub fn send(self: &Rc<Self>, data: Bytes) {
        if self.coalescer.borrow_mut().must_hold(self.now_ns(), data.len() as u64) {
            return self.update(|coalescer, now_ns| coalescer.hold(now_ns, &data));
        }
        self.flush();
        self.deliver(data);
    }

    /// Sends the held data.
    pub fn flush(&self) {
        let held = self.coalescer.borrow_mut().take_held();
        held.into_iter().for_each(|data| self.deliver(data));
    }

    fn deliver(&self, data: Bytes) {
        let Some(peer) = self.peer.upgrade() else { return };
        self.coalescer.borrow_mut().on_send(data.len() as u64);
        self.coalescer.borrow_mut().on_arrival(self.now_ns(), data.len() as u64);
        peer.on_data(data, Vec::new());
        peer.loopback().inspect(|reverse| reverse.update(Coalescer::on_reply));
    }

    /// Changes the state, and then sends the held data or sets a timer for it.
    pub fn update(self: &Rc<Self>, change: impl FnOnce(&mut Coalescer, u64)) {
        change(&mut self.coalescer.borrow_mut(), self.now_ns());
        self.flush_if_due();
    }

    fn flush_if_due(self: &Rc<Self>) {
        let now_ns = self.now_ns();
        let mut coalescer = self.coalescer.borrow_mut();
        let release_at_ns = coalescer.release_at_ns().filter(|_| coalescer.must_hold(now_ns, 0));
        drop(coalescer);
        let Some(at_ns) = release_at_ns else { return self.flush() };
        let delay = self.network.host.true_delay(Duration::from_nanos(at_ns - now_ns));
        let sender = Rc::downgrade(self);
        self.timer.replace(Some(self.network.tasks.spawn(async move {
            let _ = delay.await;
            sender.upgrade().inspect(LoopbackSender::flush_if_due);
        })));
    }
}
