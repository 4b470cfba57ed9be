//! What does not get through, and when a connection is given up over it. The sending kernel holds
//! the frame that was swallowed and all that follow it, tries again with doubling delay, and breaks
//! the connection when it has waited long enough: for as long as the profile says, or as the node
//! has said.
//!
//! A node that says how long (Linux: TCP_USER_TIMEOUT) is also rid of a peer whose machine takes what is sent
//! while nobody there reads it, once the window is full.
//!
//! Left out: that the sender gives up what a link holds on its way. Source: tcp(7), RFC 6298, RFC 5482.

use std::io::ErrorKind;
use std::time::Duration;

use host::unit::nanos;

use super::net::Item;
use super::{Due, World};
use crate::Time;
use crate::observe::Step;

impl World {
    /// The node says how long it bears that the other machine takes nothing.
    pub(crate) fn give_up_after(&mut self, end: usize, silence: Duration) {
        self.net.ends[end].patience = Some(nanos(silence));
    }

    fn patience(&self, end: usize) -> Time {
        let usual = nanos(self.profile.hardware.link_give_up);
        self.net.ends[end].patience.unwrap_or(usual)
    }

    /// Whether a frame with that draw is lost, again and again, for longer than its sender goes on trying.
    pub(super) fn is_lost_for_good(&self, end: usize, draw: u64) -> bool {
        let e = &self.net.ends[end];
        let link = &self.links.links[self.links.index(e.host, e.peer_host)];
        link.lost_for(self.now(), draw) >= self.patience(end)
    }

    /// Keeps an item that no attempt will bring through.
    pub(super) fn hold_until_given_up(&mut self, end: usize, item: Item) {
        self.show_step(&item, Step::Held);
        self.queue_bytes += item.bytes();
        let now = self.now();
        let patience = self.patience(end);
        let e = &mut self.net.ends[end];
        e.held.push_back(item);
        e.held_since = now;
        self.schedule(now.saturating_add(patience), Due::Retry { end });
    }

    /// Keeps an item that did not get through, or that comes behind one.
    pub(super) fn hold(&mut self, end: usize, item: Item) {
        self.show_step(&item, Step::Held);
        let now = self.now();
        self.queue_bytes += item.bytes();
        let from = self.net.ends[end].host;
        let to = self.net.ends[end].peer_host;
        self.book_silence(from, to, Some(end));
        let e = &mut self.net.ends[end];
        e.held.push_back(item);
        if e.held.len() == 1 {
            (e.held_since, e.attempt) = (now, 0);
            self.try_later(end);
        }
    }

    /// The next attempt, or the end of all attempts if that comes first.
    fn try_later(&mut self, end: usize) {
        let now = self.now();
        let patience = self.patience(end);
        let e = &self.net.ends[end];
        let law = &self.links.links[self.links.index(e.host, e.peer_host)].law;
        let next = now.saturating_add(law.retry_delay(e.attempt));
        let last = e.held_since.saturating_add(patience);
        self.schedule(next.min(last), Due::Retry { end });
    }

    pub(crate) fn retry(&mut self, end: usize) {
        let now = self.now();
        let patience = self.patience(end);
        let e = &mut self.net.ends[end];
        if e.held.is_empty() || e.dead {
            return;
        }
        if now - e.held_since >= patience {
            return self.break_end(end, ErrorKind::TimedOut);
        }
        e.attempt += 1;
        if !self.is_carried(end) {
            return self.try_later(end);
        }
        for item in std::mem::take(&mut self.net.ends[end].held) {
            self.queue_bytes -= item.bytes();
            // One that is held again holds those behind it.
            if self.net.ends[end].held.is_empty() {
                self.transmit(end, item);
            } else {
                self.hold(end, item);
            }
        }
    }

    /// Somebody waits for the window: it is looked from time to time whether the peer reads.
    pub(super) fn watch(&mut self, end: usize) {
        let now = self.now();
        let e = &mut self.net.ends[end];
        if let Some(patience) = e.patience.filter(|_| !e.watched) {
            e.watched = true;
            self.schedule(now.saturating_add(patience), Due::Unread { end });
        }
    }

    /// Gives the connection up if the window is full of what nobody has read for too long.
    pub(crate) fn unread(&mut self, end: usize) {
        let now = self.now();
        let e = &mut self.net.ends[end];
        e.watched = false;
        let Some(patience) = e.patience.filter(|_| !e.queue.is_empty()) else { return };
        let peer = &self.net.ends[self.net.ends[end].peer];
        if peer.inbox.is_empty() || now - peer.unread_since < patience {
            return self.watch(end);
        }
        self.break_end(end, ErrorKind::TimedOut);
    }
}
