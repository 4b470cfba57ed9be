//! Measures hosts, chooses timeouts for them, and compares predictions with real runs.
//!
//! [`probe`] writes a profile of the user's hosts, [`timeouts`] finds a heartbeat interval and an
//! election timeout that are stable on them, [`settings`] searches for any settings of any scenario,
//! and [`compare`] runs the same workload on a real cluster and in simulation. Each takes a config, reports diagnostics through
//! [`Session::emit_diagnostic`](runner::session::Session::emit_diagnostic), and returns a result
//! that can be rendered as a [`ReportDocument`](report::layout::ReportDocument) or as JSON.
//!
//! This crate is internal to the command line. Its interface may change in any version.
//!
//! # Example
//!
//! These commands measure three hosts, and choose timeouts that survive a disk stall of 1 s:
//!
//! ```sh
//! # On the peers db2 and db3:
//! wavetank probe --listen
//!
//! # On the first host:
//! wavetank probe /var/lib/etcd --peer db2 db3 --out mine.toml
//! wavetank tune --profile mine.toml --value 10KB --rate 500/s --members 3 \
//!     --now heartbeat=100ms,election=1s --survive 'disk_stall 1s'
//! ```

pub mod compare;
pub mod machine;
pub mod probe;
pub mod settings;
pub mod systems;
pub mod timeouts;
