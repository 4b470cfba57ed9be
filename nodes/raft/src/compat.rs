//! Names from earlier releases. They forward to today's, and are hidden from the docs. This workspace
//! does not use them: CI also compiles it with `--cfg without_compat`, which removes this module.

use bytes::Bytes;
use host::Chunks;

use crate::members::{Membership, MembershipOutcome, TargetMembership};
use crate::rope::RopeReader;
use crate::snapshot::file::SnapshotImage;
use crate::{Applied, ProposeError, Raft};

pub mod root {
    pub use crate::{
        AppSettings as Own, EMPTY_LOG_HASH as GENESIS, SnapshotImage as Image,
        StateMachineFuture as Settling, extend_chain_hash as chain,
        unknown_format_error as foreign,
    };
}

pub mod config {
    pub use crate::config::{
        AppSettings as Own, CommitNoticeTiming as CommitNotice, EmptyDiskVoting as EmptyVotes,
        HeartbeatResponseTiming as HeartbeatAnswer, ReadMode as Reads,
        SnapshotBuffering as SnapshotForm, SnapshotMode as SnapshotKind,
        SnapshotStaggering as SnapshotPhase, VoteRequestTiming as VoteRequest,
        WalSyncScope as WalSync,
    };
}

pub mod members {
    pub use crate::members::{
        MembershipOutcome as Changed, MembershipRefusal as Refusal, TargetMembership as Target,
    };
}

pub mod prior {
    pub use crate::prior::write_prefilled_log as write;
}

pub mod rope {
    pub use crate::rope::{LittleEndianReader as Numbers, RopeReader as Reader};
}

impl Raft {
    #[doc(hidden)]
    pub fn propose_with(
        &self,
        group: u32,
        context: &[u8],
        data: Bytes,
        data_crc: u32,
        reply: impl FnOnce(Result<Applied, ProposeError>) + Send + 'static,
    ) {
        self.propose_with_callback(group, context, data, data_crc, reply)
    }

    #[doc(hidden)]
    pub fn read_with(
        &self,
        group: u32,
        reply: impl FnOnce(Result<(), ProposeError>) + Send + 'static,
    ) {
        self.read_with_callback(group, reply)
    }

    #[doc(hidden)]
    pub fn change(
        &self,
        group: u32,
        target: TargetMembership,
    ) -> impl Future<Output = Result<MembershipOutcome, ProposeError>> + Send + use<> {
        self.change_membership(group, target)
    }

    #[doc(hidden)]
    pub fn change_with(
        &self,
        group: u32,
        target: TargetMembership,
        reply: impl FnOnce(Result<MembershipOutcome, ProposeError>) + Send + 'static,
    ) {
        self.change_membership_with(group, target, reply)
    }
}

impl Membership {
    #[doc(hidden)]
    pub fn votes(&self, id: u64) -> bool {
        self.is_voter(id)
    }

    #[doc(hidden)]
    pub fn belongs(&self, id: u64) -> bool {
        self.is_member(id)
    }
}

impl<'a> RopeReader<'a> {
    #[doc(hidden)]
    pub fn rope(&mut self, n: u64) -> Option<Chunks> {
        self.take_rope(n)
    }

    #[doc(hidden)]
    pub fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take_array()
    }
}

impl SnapshotImage {
    #[doc(hidden)]
    pub fn push_summed(&mut self, part: Bytes, crc: u32) {
        self.push_with_crc(part, crc)
    }
}
