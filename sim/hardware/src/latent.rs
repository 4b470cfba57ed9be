//! Latent damage: what a fault has done to a disk, but the page cache still hides.

pub use filesystem::latent::{DamageCause, DamageKind, DamageOnset};
