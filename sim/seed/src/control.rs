//! Control runs: variations of a seed that a check asks for before its verdict.

use std::any::Any;

use crate::service::ProbeStage;

/// A variation of a seed that a check needs to tell a bug from a property of the test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ControlRun {
    /// Without any fault. The clients only read back, and so see the initial state.
    WithoutLoad,
    /// Without the planned faults and the final fault.
    WithoutFaults,
    /// The same run up to the heal, which the final fault then follows directly.
    WithoutNewClients,
    /// The same faults, after which new clients start as if for the first time.
    WithFirstStart(FirstStart),
    /// That without faults, which shows whether such a start works at all.
    WithFirstStartWithoutFaults(FirstStart),
    /// The load starts a second time, and the run ends with it.
    WithRenewedLoad(RenewedLoad),
}

/// A second load, which shows what share of requests a service gets right.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RenewedLoad {
    /// The probe that it replaces.
    pub stage: ProbeStage,
    /// Whether the seed's faults come before it.
    pub has_faults: bool,
    /// The time without clients before it.
    pub idle_ns: u64,
}

/// How a client that cannot start twice still gets to start after the faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FirstStart {
    /// After the load, each start sees the initial files.
    OnFreshFiles,
    /// The client on this host skips the load, and starts `settle` after the heal.
    Late(usize),
    /// All clients do, so the faults hit idle servers.
    AllLate,
}

impl FirstStart {
    pub(crate) fn is_late(self, host: usize) -> bool {
        self == Self::AllLate || self == Self::Late(host)
    }
}

/// What a check's instance in a [`ControlRun`] tells its instance in the seed's own run.
pub type ControlResult = Box<dyn Any + Send>;
