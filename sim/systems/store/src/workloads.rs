//! Clients and operators of the key-value store.

use generic_workloads::cfg_if;

// Shared by the workloads below.
mod admin;
mod kv;

cfg_if! {
    if #[cfg(all())] {
        mod kv_mixed;
        mod kv_write;
        mod operate;
        mod reconfigure;
    }
}
