//! Building blocks shared by the workloads of several directories.

pub(crate) mod mutex;
pub(crate) mod per_run;
#[cfg(any(feature = "broker", feature = "store"))]
#[cfg_attr(not(feature = "broker"), expect(dead_code, reason = "only consumers call `unread`"))]
pub(crate) mod progress;
pub(crate) mod timing;
#[cfg(any(feature = "broker", feature = "store"))]
pub(crate) mod values;
