//! The one record type, used in requests, replies and the log.
//!
//! A request with a value is a put, and a request without one is a get. A reply carries the key's
//! record.

/// A key's value at a version. Version 0 means that there is no value.
#[derive(Clone, Copy, Debug, Default)]
pub struct VersionedValue {
    pub key: u64,
    pub version: u64,
    pub value: u64,
}

impl VersionedValue {
    /// The size of an encoded record. It divides the sector size, so a power loss cannot tear a
    /// record.
    pub const ENCODED_LEN: usize = 32;

    pub fn encode(self) -> Vec<u8> {
        [self.key, self.version, self.value, 0].map(u64::to_le_bytes).concat()
    }

    pub fn decode(bytes: &[u8]) -> Option<VersionedValue> {
        let ([key, version, value, _], []) = bytes.as_chunks() else { return None };
        let [key, version, value] = [*key, *version, *value].map(u64::from_le_bytes);
        Some(VersionedValue { key, version, value })
    }
}
