//! Tests on generated archives, each with its own cache.

mod caching;
mod fixture;
mod formats;
mod layers;
mod malformed;
mod tools;
