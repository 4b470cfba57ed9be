//! Names from earlier releases. They forward to today's, and are hidden from the docs. This workspace
//! does not use them: CI also compiles it with `--cfg without_compat`, which removes this module.

use std::io;
use std::time::Duration;

use host::Addr;
use raft_driver::members::TargetMembership;

use crate::client::{Client, Outcome};
use crate::requester::RetryPolicy;

pub mod root {
    pub use crate::{EVENT_NAMES as EVENTS, INJECTED_BUGS as PLANTS, StoreSettings as Own};
}

pub mod client {
    pub use crate::client::{
        Backoff as Pauses, DuplicateSendPlan as Twice, GetResult as Found,
        REASON_LEADER_NOT_LISTED as STRANGERS, REASON_NO_LEADER as LATE, REASON_NO_REPLY as NOBODY,
        RangeResult as Listing, RetryPolicy as Manners, TargetMembership as Target,
    };
}

pub mod config {
    pub use crate::config::{
        BufferAllocation as Buffers, ProposalMode as Writes, StoreSettings as Own,
        StringEncoding as Strings, TableCloseTiming as Close, TableStorage as Table,
        ValueEncoding as Encoding,
    };
}

impl Client {
    #[doc(hidden)]
    pub fn behaving(self, policy: impl Fn() -> RetryPolicy + Send + Sync + 'static) -> Client {
        self.with_retry_policy(policy)
    }

    #[doc(hidden)]
    pub async fn addresses_at(
        &mut self,
        at: usize,
        within: Duration,
    ) -> io::Result<Vec<(u64, Addr)>> {
        self.fetch_addresses_from(at, within).await
    }

    #[doc(hidden)]
    pub async fn transfer(&mut self, to: u64, within: Duration) -> Outcome {
        self.transfer_leadership(to, within).await
    }

    #[doc(hidden)]
    pub async fn change(&mut self, target: TargetMembership, within: Duration) -> Outcome {
        self.change_membership(target, within).await
    }
}
