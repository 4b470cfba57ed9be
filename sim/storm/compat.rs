//! Names from earlier releases. They forward to today's, and are hidden from the docs. This workspace
//! does not use them: CI also compiles it with `--cfg without_compat`, which removes this module.

use crate::Host;
use crate::client::Client;

pub mod root {
    pub use crate::ClientReturnValue as Outcome;
}

impl Host {
    #[doc(hidden)]
    pub fn hosts(&self, port: u16) -> String {
        self.all_addresses(port)
    }
}

impl Client {
    #[doc(hidden)]
    pub fn address(&self, port: u16) -> String {
        self.first_host_address(port)
    }

    #[doc(hidden)]
    pub fn wrote(&self, key: &str, value: &str) {
        self.record_acked_write(key, value)
    }

    #[doc(hidden)]
    pub fn read(&self, key: &str, value: Option<&str>) {
        self.record_read(key, value)
    }
}
