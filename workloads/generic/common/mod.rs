//! Building blocks shared by the workloads of several directories.

pub mod mutex;
pub mod per_run;
pub mod progress;
pub mod timing;
pub mod values;
