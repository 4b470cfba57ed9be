//! What a run records, as plain data: its events, their digest, the sites that nodes reach, the evidence
//! of the checks and the verdict. It knows nothing of how a run is simulated.

pub mod death;
pub mod digest;
pub mod event;
pub mod evidence;
pub mod site;
pub mod verdict;
pub mod violation_kind;
