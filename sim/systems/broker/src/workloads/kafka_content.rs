//! The content of record values. Values are slices of pools that all runs in the process share, so
//! nothing is allocated or copied until a batch is built. Random bytes do not compress, the pattern
//! compresses to almost nothing, and JSON lines compress like an event log. Not modelled: content
//! that depends on the seed.

use std::sync::LazyLock;

use bytes::Bytes;
use generic_workloads::common::values::{self, ValueContent, splitmix64};
use host::unit::Ratio;

/// The size of the JSON pool in bytes. Values are taken from at most this many bytes of any pool.
const JSON_POOL_LEN: usize = 4 << 20;
/// The maximum content length of a value, in bytes.
pub(crate) const MAX_CONTENT_LEN: usize = 1 << 20;

static JSON_POOL: LazyLock<Bytes> = LazyLock::new(|| generate_json_lines(JSON_POOL_LEN).into());

/// Returns the pool for a kind of content.
pub(crate) fn value_source_bytes(kind: ValueContent) -> Bytes {
    match kind {
        ValueContent::Random => values::RANDOM_POOL.clone(),
        ValueContent::Pattern => values::value_pool(kind, Ratio(0)),
        ValueContent::Json => JSON_POOL.clone(),
    }
}

/// Returns the offset in `pool` at which the content of a writer's record starts.
pub(crate) fn offset_in_pool(pool: &[u8], writer: u64, number: u64) -> usize {
    let room = pool.len().min(JSON_POOL_LEN) - MAX_CONTENT_LEN;
    (splitmix64(writer ^ splitmix64(number)) % room as u64) as usize
}

/// Generates `len` bytes of a JSON event log, with recurring names and varying numbers.
fn generate_json_lines(len: usize) -> Vec<u8> {
    const CLICKSTREAM_ACTIONS: [&str; 5] = ["view", "click", "search", "purchase", "logout"];
    const CLICKSTREAM_URL_PATHS: [&str; 6] =
        ["/", "/cart", "/search", "/item", "/account", "/help"];
    let mut out = Vec::with_capacity(len + 256);
    for n in 0.. {
        if out.len() >= len {
            break;
        }
        let bits = splitmix64(n);
        let action = CLICKSTREAM_ACTIONS[(bits % 5) as usize];
        let page = CLICKSTREAM_URL_PATHS[(bits >> 8) as usize % 6];
        let user = (bits >> 16) % 50_000;
        let session = splitmix64(bits) >> 16;
        let cents = (bits >> 40) % 100_000;
        let line = format!(
            "{{\"id\":{n},\"user\":\"user-{user}\",\"session\":\"{session:012x}\",\
             \"action\":\"{action}\",\"page\":\"{page}\",\"amount\":{}.{:02},\"ok\":{}}}\n",
            cents / 100,
            cents % 100,
            !bits.is_multiple_of(7)
        );
        out.extend_from_slice(line.as_bytes());
    }
    out.truncate(len);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_value_always_fits_in_the_pool() {
        for kind in ValueContent::ALL.iter().copied() {
            let pool = value_source_bytes(kind);
            for number in 0..200 {
                let start = offset_in_pool(&pool, number * 7, number);
                assert!(pool.get(start..start + MAX_CONTENT_LEN).is_some(), "{kind:?}");
            }
        }
    }

    #[test]
    fn json_pool_has_one_object_per_line() {
        let pool = value_source_bytes(ValueContent::Json);
        let text = std::str::from_utf8(&pool).expect("ASCII");
        let whole: Vec<&str> = text.lines().take(1_000).collect();
        assert!(whole.iter().all(|line| line.starts_with("{\"id\":") && line.ends_with('}')));
    }
}
