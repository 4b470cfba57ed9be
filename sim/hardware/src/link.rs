//! A directed link between two hosts: latency quantiles, bandwidth, loss and partitions.
//!
//! Messages queue for the bandwidth (`busy_until`) and then travel for a sampled latency. On a
//! stream, loss appears as delay, as in TCP: each consecutive loss costs one retransmission
//! timeout, which doubles up to a maximum. No message overtakes its predecessor. A retransmission
//! after a fault's planned end is not affected by that fault. A datagram can be lost or reordered.
//!
//! A partitioned link is a black hole: a datagram is dropped, and a stream's message is held until
//! the simulator retries after `retry_delay`. Partitions nest, so two overlapping faults heal
//! independently.
//!
//! The number of consecutive losses is derived from one sample, by geometric subdivision. A message
//! therefore uses two samples at any loss rate, and raising the rate shifts no other sample.
//!
//! Not modelled: congestion windows, fast retransmit, bandwidth used by retransmissions, shared
//! switches. Faults on individual messages are in `world/network/message_faults`.
//!
//! Source: RFC 6298 for the timeouts.

use host::unit::{Quantiles, Rate, Ratio};
use util::Time;

use super::{PPM_SCALE, transfer_ns};

/// The retransmission limit, like Linux's `tcp_retries2`. After more consecutive losses than this,
/// a stream's message counts as held.
const MAX_RETRANSMISSIONS: u32 = 15;

/// The latency, bandwidth and loss parameters of a link.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkParams {
    /// Time from the last byte sent to its arrival.
    pub latency: Quantiles,
    /// Bytes per second; zero is unlimited.
    pub bandwidth: Rate,
    /// The fraction of messages that are lost.
    pub loss: Ratio,
    /// The first retransmission timeout.
    pub retransmit_ns: u64,
    /// The maximum retransmission timeout.
    pub retransmit_max_ns: u64,
}

impl LinkParams {
    /// The retransmission timeout after attempt number `attempt`, counted from 0. It doubles up to
    /// the maximum.
    pub fn retry_delay(&self, attempt: u32) -> u64 {
        exponential_backoff(self.retransmit_ns, self.retransmit_max_ns, attempt)
    }
}

/// Returns the timeout `first` doubled `times` times, capped at `max`.
pub fn exponential_backoff(first: u64, max: u64, times: u32) -> u64 {
    let factor = 1u64.checked_shl(times).unwrap_or(u64::MAX);
    first.saturating_mul(factor).min(max.max(first))
}

/// The outcome of sending a message over a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransmitOutcome {
    /// The message arrives at the given time.
    Arrives(Time),
    /// The message is lost.
    Lost,
    /// The message did not get through. The simulator retries after `retry_delay`.
    Held,
}

/// One direction between two hosts.
#[derive(Clone, Debug, Default)]
pub struct Link {
    /// The link's parameters in the absence of faults.
    pub law: LinkParams,
    /// Latency that a fault adds.
    pub extra_latency_ns: u64,
    /// The loss rates that faults impose, each with its planned end. The highest rate applies,
    /// including the link's own.
    pub lossy: Vec<(Ratio, Time)>,
    /// A bandwidth that a fault imposes instead of the link's own.
    pub bandwidth: Option<Rate>,
    net_partition_count: u32,
    busy_until: Time,
}

impl Link {
    /// Creates an idle link without faults.
    pub fn new(params: LinkParams) -> Link {
        Link { law: params, ..Link::default() }
    }

    /// Partitions the link. Partitions nest.
    pub fn cut(&mut self) {
        self.net_partition_count += 1;
    }

    /// Undoes one `cut`.
    ///
    /// # Panics
    /// If the link is not partitioned.
    pub fn heal(&mut self) {
        assert!(self.net_partition_count > 0, "healed a link that is not partitioned");
        self.net_partition_count -= 1;
    }

    /// Whether the link is partitioned.
    pub fn is_cut(&self) -> bool {
        self.net_partition_count > 0
    }

    /// How long a message sent now would queue behind earlier messages.
    pub fn backlog_ns(&self, now: Time) -> u64 {
        self.busy_until.saturating_sub(now)
    }

    /// Sends a message on a stream. The arrival time ignores the stream's earlier messages; use
    /// `in_order` to account for them.
    pub fn transmit(
        &mut self,
        now: Time,
        bytes: u64,
        latency_sample: u64,
        loss_sample: u64,
    ) -> TransmitOutcome {
        let losses = self.consecutive_losses(now, loss_sample);
        if self.is_cut() || losses > MAX_RETRANSMISSIONS {
            return TransmitOutcome::Held;
        }
        let arrival = self.schedule_arrival(now, bytes, latency_sample);
        TransmitOutcome::Arrives(arrival.saturating_add(self.total_retransmit_delay(losses)))
    }

    /// The sum of the retransmission timeouts for `losses` consecutive losses.
    fn total_retransmit_delay(&self, losses: u32) -> u64 {
        (0..losses).fold(0, |sum, n| self.law.retry_delay(n).saturating_add(sum))
    }

    /// The time until the final retransmission of a stream message that is sent now with this loss
    /// sample.
    pub fn loss_delay_ns(&self, now: Time, loss_sample: u64) -> u64 {
        self.total_retransmit_delay(self.consecutive_losses(now, loss_sample))
    }

    /// Returns when the reader receives a stream message. `arrives` is its arrival time in
    /// isolation, `late` an extra delay in transit, and `last` the delivery time of the previous
    /// message. Delays overlap instead of accumulating: the stream as a whole is late by `late`.
    pub fn in_order(arrives: Time, late: Time, last: Time) -> Time {
        arrives.saturating_add(late).max(last)
    }

    /// Sends a datagram. A lost datagram still uses bandwidth.
    pub fn transmit_datagram(
        &mut self,
        now: Time,
        bytes: u64,
        latency_sample: u64,
        loss_sample: u64,
    ) -> TransmitOutcome {
        if self.is_cut() {
            return TransmitOutcome::Lost;
        }
        let arrives = self.schedule_arrival(now, bytes, latency_sample);
        if self.loses(now, loss_sample) {
            TransmitOutcome::Lost
        } else {
            TransmitOutcome::Arrives(arrives)
        }
    }

    /// Queues the bytes for transmission and returns their arrival time, including the latency.
    fn schedule_arrival(&mut self, now: Time, bytes: u64, latency_sample: u64) -> Time {
        let rate = self.bandwidth.unwrap_or(self.law.bandwidth);
        self.busy_until = self.busy_until.max(now).saturating_add(transfer_ns(bytes, rate));
        let latency =
            self.law.latency.sample_ns(latency_sample).saturating_add(self.extra_latency_ns);
        self.busy_until.saturating_add(latency)
    }

    /// The loss rate at time `at`.
    pub fn loss_at(&self, at: Time) -> Ratio {
        let lossy = self.lossy.iter().filter(|(_, until)| at < *until);
        lossy.fold(self.law.loss, |highest, (loss, _)| highest.max(*loss))
    }

    /// Whether a message that is sent now with this loss sample is lost at least once.
    pub fn loses(&self, now: Time, sample: u64) -> bool {
        self.consecutive_losses(now, sample) > 0
    }

    /// Returns the number of consecutive losses. The probability of at least `n` is the product of
    /// the loss rates at the first `n` attempts.
    fn consecutive_losses(&self, now: Time, sample: u64) -> u32 {
        if self.lossy.is_empty() && self.law.loss.0 == 0 {
            return 0;
        }
        let mut threshold: u128 = 1 << 64;
        let mut at: Time = now;
        for n in 0..=MAX_RETRANSMISSIONS {
            let ppm = u128::from(self.loss_at(at).0.min(PPM_SCALE as u32));
            threshold = threshold * ppm / u128::from(PPM_SCALE);
            if u128::from(sample) >= threshold {
                return n;
            }
            at = at.saturating_add(self.law.retry_delay(n));
        }
        MAX_RETRANSMISSIONS + 1
    }
}
