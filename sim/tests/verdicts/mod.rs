//! Tests that a verdict is evidence: a pass has checked something, and a failure is real.

mod accuracy;
mod clients;
mod degraded;
mod hears;
mod histories;
mod incidents;
mod own_node;
mod recovery;
mod renamed;
mod replicas;
mod stored_runs;
mod vacuity;
