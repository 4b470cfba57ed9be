//! Latent damage, which the built-in nodes' disks share with those of programs.

pub use filesystem::latent::{DamageCause, DamageKind, DamageOnset};
pub(crate) use filesystem::latent::{
    DeviceContents, LatentDamage, LatentDamageRange, clip_extents,
};

#[cfg(not(without_compat))]
#[doc(hidden)]
pub use crate::compat::model_latent::*;
