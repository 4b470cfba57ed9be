//! Tests of what users write and store: mistakes, encodings, and the formats of releases.

mod broken;
mod built;
mod copied_faults;
mod explained;
mod released;
mod saved;
mod traps;
