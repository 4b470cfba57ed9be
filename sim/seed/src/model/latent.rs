//! Latent damage, which the built-in nodes' disks share with those of programs.

pub use filesystem::latent::{DamageCause, DamageKind, DamageOnset};
pub(crate) use filesystem::latent::{
    DeviceContents, LatentDamage, LatentDamageRange, clip_extents,
};

// Released names.
#[doc(hidden)]
pub use self::DamageCause as Cause;
#[doc(hidden)]
pub use self::DamageKind as Counts;
#[doc(hidden)]
pub use self::DamageOnset as Shows;
