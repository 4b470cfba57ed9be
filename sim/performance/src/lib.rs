//! Where the time and the resources of a run went: [`series`] over time, and the [`critical_path`] of
//! its operations. Both only observe, and neither is part of the digest.

pub mod critical_path;
pub mod series;
