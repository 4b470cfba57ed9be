//! Names from earlier releases. They forward to today's, and are hidden from the docs. This workspace
//! does not use them: CI also compiles it with `--cfg without_compat`, which removes this module.

use std::ops::RangeInclusive;

use bytes::Bytes;

use crate::client::{Client, RequestOutcome};
use crate::config::Config;
use crate::rows::Rows;

pub mod root {
    pub use crate::{EVENT_NAMES as EVENTS, INJECTED_BUGS as PLANTS, META_GROUP_ID as META};
}

pub mod client {
    pub use crate::client::{ClientOptions as Ways, RequestOutcome as Outcome};
}

pub mod config {
    pub use crate::config::{MetaLogDeviceMode as Device, MetaLogThreadMode as Stripe};
}

pub mod event {
    pub use crate::event::logger_and_severity as logged;
}

pub mod rows {
    pub use crate::rows::{
        RowsBuilder as Gathering, indexed_column_value as column, infer_row_size as size_of,
        is_placeholder as is_derived, placeholder_body as body, placeholder_body_sized as body_of,
        row_contents as written, row_contents_sized as written_in, version_tree_key as version,
    };
}

pub mod stream {
    pub use crate::stream::TableLoaderEvent as StreamEvent;
}

impl Client {
    #[doc(hidden)]
    pub async fn look(&self) -> bool {
        self.refresh_primaries().await
    }

    #[doc(hidden)]
    pub async fn ready(&self) -> u32 {
        self.wait_for_primaries().await
    }

    #[doc(hidden)]
    pub async fn index(&self, partition: u32) -> RequestOutcome {
        self.build_index(partition).await
    }
}

impl Config {
    #[doc(hidden)]
    pub fn fits(&self, hosts: u64) -> Result<(), String> {
        self.validate_host_count(hosts)
    }
}

impl Rows {
    #[doc(hidden)]
    pub fn span(&self) -> RangeInclusive<u64> {
        self.row_number_range()
    }

    #[doc(hidden)]
    pub fn written(&self) -> Bytes {
        self.contents()
    }

    #[doc(hidden)]
    pub fn written_in(&self, row_bytes: u64) -> Bytes {
        self.materialise_with_row_size(row_bytes)
    }

    #[doc(hidden)]
    pub fn part(&self, subset: &Rows, body: &Bytes) -> Bytes {
        self.subset_body(subset, body)
    }

    #[doc(hidden)]
    pub fn amiss(&self, body: &[u8]) -> u64 {
        self.count_corrupt(body)
    }
}
