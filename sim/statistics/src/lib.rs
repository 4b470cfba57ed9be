//! Inference from samples of seeds: summaries with confidence intervals, and tests of whether a rate or a
//! metric has changed. Every result is a pure function of its samples. Quantiles are in `util`, because a
//! single run needs them too.

pub mod interval;
pub mod proportion;
pub mod shift;
pub mod summary;
