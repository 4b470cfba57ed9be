//! Extracts the subscribed topics from a consumer's protocol metadata, the only part of it that the
//! coordinator reads. The coordinator needs them because Kafka forbids deleting the offsets of
//! subscribed topics. The layout is ConsumerProtocolSubscription: a version, followed in every
//! version by a list of topics.
//!
//! Everything after the list is ignored.

use bytes::Buf;

/// Returns the topics that a member subscribes to, or `None` if its metadata is malformed.
pub(super) fn parse_subscribed_topics(mut metadata: &[u8]) -> Option<Vec<String>> {
    metadata.try_get_i16().ok()?;
    let count = usize::try_from(metadata.try_get_i32().ok()?).ok()?;
    let read_topic = |_| {
        let length = usize::try_from(metadata.try_get_i16().ok()?).ok()?;
        let name = metadata.split_off(..length)?;
        std::str::from_utf8(name).ok().map(str::to_string)
    };
    // Each topic takes at least two bytes, which bounds the loop.
    (0..count).map(read_topic).collect()
}

#[cfg(test)]
mod tests {
    use super::parse_subscribed_topics;

    #[test]
    fn topics_are_parsed_and_malformed_metadata_yields_none() {
        let metadata = b"\0\x01\0\0\0\x02\0\x01a\0\x02bc\xff\xff\xff\xff\0\0\0\0";
        assert_eq!(parse_subscribed_topics(metadata).unwrap(), ["a", "bc"]);
        for len in 0..13 {
            assert!(parse_subscribed_topics(&metadata[..len]).is_none(), "{len}");
        }
        assert!(parse_subscribed_topics(b"\0\0\x7f\xff\xff\xff\0\x01a").is_none());
    }
}
