//! Helpers that the tests share.

pub mod bystander;
pub mod c_compiler;
pub mod excerpt;
pub mod pages;
pub mod planted;
pub mod program;
pub mod seeds;
pub mod test_dir;
pub mod update;
