//! Tests of the built-in nodes: the Raft driver, the store, the broker and the grid.

mod broker_loads;
mod cuts;
mod elections;
mod fresh_host;
mod grid;
mod groups;
mod leases;
mod operations;
mod regressions;
mod retention;
mod stored;
