//! What faults may do to single frames on links, and to how fast a process reads them.
//! Each act is put under the plan's line that asked for it, and its end takes back that line's own and no
//! other; the law is `world/network/message_faults` and `world/network/reader`.

use host::unit::{Rate, Ratio};

use super::control::Control;
use crate::world::{MessageFault, MessageFaultKind};

impl Control<'_> {
    /// The host's process reads its connections at this rate, or not at all if it is zero; of several the
    /// lowest counts.
    pub fn slow_reader(&mut self, host: usize, rate: Rate) {
        self.world.network.set_read_rate(&mut self.world.env, host, self.line, Some(rate));
    }

    /// Undoes what this line did with `slow_reader`.
    pub fn unslow_reader(&mut self, host: usize) {
        self.world.network.set_read_rate(&mut self.world.env, host, self.line, None);
    }

    /// Takes back one of what this line did to the frames from `from` to `to`.
    pub fn spare_frames(&mut self, from: usize, to: usize) {
        self.world.network.end_message_fault((from, to), self.line);
    }

    fn begin_message_fault(&mut self, from: usize, to: usize, kind: MessageFaultKind) {
        let fault = MessageFault { line: self.line, key: self.key, kind };
        self.world.network.begin_message_fault((from, to), fault);
    }

    /// A share of what is sent from `from` to `to` arrives a second time, at most `within_ns` later:
    /// datagrams one by one, streams as a new connection that repeats the beginning of an old one.
    pub fn duplicate_frames(&mut self, from: usize, to: usize, share: Ratio, within_ns: u64) {
        self.begin_message_fault(from, to, MessageFaultKind::Duplicate { share, within_ns });
    }

    /// A share of the datagrams, and of the streams as a whole, arrives up to `by_ns` later.
    pub fn delay_frames(&mut self, from: usize, to: usize, share: Ratio, by_ns: u64) {
        self.begin_message_fault(from, to, MessageFaultKind::Delay { share, by_ns });
    }

    /// A share of the frames is damaged on the way. Of these the link layer catches the share `caught`:
    /// they are lost and, on a stream, sent again; the others arrive with another byte in them.
    pub fn damage_frames(&mut self, from: usize, to: usize, share: Ratio, caught: Ratio) {
        self.begin_message_fault(from, to, MessageFaultKind::Corrupt { share, caught });
    }

    /// A share of the frames of this class vanishes, also from within a stream.
    pub fn drop_class(&mut self, from: usize, to: usize, class: &str, share: Ratio) {
        let class = self.world.network.class_id(class);
        self.begin_message_fault(from, to, MessageFaultKind::Drop { class, share });
    }
}
