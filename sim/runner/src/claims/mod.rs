//! Evaluates claims: figures from published reports that scenarios try to reproduce over many
//! seeds.
//!
//! - `accept` decides whether a simulated figure matches the published one.
//! - `audit` finds errors that span scenarios: duplicate rows, constants fitted to rows that do not
//!   exist, and siblings that differ in more than the report varies.
//! - `layout` describes how a report arranges its rows.
//!
//! The rows themselves are part of a scenario, and are defined in `seed::claims`.

pub mod accept;
pub mod audit;
pub mod layout;

pub use seed::claims::{ClaimRole, ClaimRow, Claims, Provenance, SimulatedQuantity, figure};
