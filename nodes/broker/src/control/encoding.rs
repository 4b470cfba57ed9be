//! The snapshot encoding of the metadata image. A snapshot is a single chunk, with fields encoded
//! as in `coding` and topics sorted by name. Decoding checks every invariant of the image, so a
//! corrupt snapshot is rejected as a whole.
//!
//! ```text
//! image      format u8, applied u64, next producer id u64, [first epoch u32, min ISR u8,]
//!            count u32 of: id u32, epoch u64, fenced u8, incarnation u128, changed at u64
//!            count u32 of: id u64, name u8 length and bytes, [first epoch u32, settings,]
//!                          count u32 of partitions
//! settings   count u8 of: key u8, value u64
//! partition  leader, leader epoch, partition epoch u32, unclean u8, watermark u64,
//!            count u8 of replicas u32, count u8 of ISR u32, [count u8 of eligible replicas u32]
//! ```
//! Format 1 omits the fields in brackets. Format 2 is written once one of those fields is needed,
//! or once there are consumer groups, which are appended at the end (see `groups::store`).
//!
//! Not supported: incremental snapshots. The metadata of a small cluster is only a few kilobytes.

use std::sync::Arc;

use bytes::Bytes;

use super::command::{MAX_BROKERS, MAX_V1_PARTITIONS, is_valid_broker_id};
use super::image::{BrokerRegistration, MetadataImage, PartitionState, TopicImage};
use super::settings::TopicOverrides;
use super::topics::{MAX_CLUSTER_PARTITIONS, MAX_TOPIC_PARTITIONS, is_valid_topic_name};
use crate::coding::BinaryCodec;
use crate::groups::store::GroupStore;

/// Format 1 is the first version's format. Format 2 can represent every image.
const SNAPSHOT_FORMAT_V1: u8 = 1;
const SNAPSHOT_FORMAT_V2: u8 = 2;

/// Returns the oldest format that can represent the image.
fn min_snapshot_format_for(image: &MetadataImage, has_groups: bool) -> u8 {
    let fits_v1 = |topic: &Arc<TopicImage>| {
        let TopicImage { initial_leader_epoch, settings, partitions, .. } = &**topic;
        *initial_leader_epoch == 0
            && settings.is_empty()
            && partitions.len() <= MAX_V1_PARTITIONS as usize
    };
    match !has_groups
        && image.strict_min_isr == 0
        && image.initial_leader_epoch == 0
        && image.topics.values().all(fits_v1)
    {
        true => SNAPSHOT_FORMAT_V1,
        false => SNAPSHOT_FORMAT_V2,
    }
}

/// Encodes the consumer groups, or returns `None` if there are none.
pub(crate) fn encode_groups(store: &GroupStore) -> Option<Vec<u8>> {
    store.iter().next().map(|_| store.encode())
}

/// Encodes the image, followed by the already encoded consumer groups.
pub(crate) fn encode_snapshot(image: &MetadataImage, groups: Option<Vec<u8>>) -> Bytes {
    let mut out = Vec::with_capacity(estimate_snapshot_size(image) as usize);
    let format = min_snapshot_format_for(image, groups.is_some());
    (format, image.applied_index, image.next_producer_id).encode_into(&mut out);
    if format == SNAPSHOT_FORMAT_V2 {
        (image.initial_leader_epoch, image.strict_min_isr).encode_into(&mut out);
    }
    (image.brokers.len() as u32).encode_into(&mut out);
    for (id, b) in &image.brokers {
        (*id, b.epoch, b.fenced, b.incarnation, b.last_change_index).encode_into(&mut out);
    }
    (image.topics.len() as u32).encode_into(&mut out);
    for (name, topic) in &image.topics {
        (topic.id, name.len() as u8, name.clone()).encode_into(&mut out);
        if format == SNAPSHOT_FORMAT_V2 {
            topic.initial_leader_epoch.encode_into(&mut out);
            topic.settings.encode_into(&mut out);
        }
        (topic.partitions.len() as u32).encode_into(&mut out);
        for state in &topic.partitions {
            let PartitionState { leader, leader_epoch, partition_epoch, elected_unclean, .. } =
                **state;
            // -1 if the partition has no leader.
            let leader = leader as u32;
            (leader, leader_epoch, partition_epoch, elected_unclean, state.high_watermark)
                .encode_into(&mut out);
            for hosts in [&state.replicas, &state.isr] {
                out.push(hosts.len() as u8);
                hosts.encode_into(&mut out);
            }
            if format == SNAPSHOT_FORMAT_V2 {
                out.push(state.eligible_replicas.len() as u8);
                state.eligible_replicas.encode_into(&mut out);
            }
        }
    }
    if format == SNAPSHOT_FORMAT_V2 {
        out.extend(groups.unwrap_or_else(|| GroupStore::default().encode()));
    }
    out.into()
}

/// Estimates the size of the output of `encode_snapshot` without visiting the partitions.
pub(crate) fn estimate_snapshot_size(image: &MetadataImage) -> u64 {
    let brokers = image.brokers.len() as u64;
    let topics = image.topics.len() as u64;
    25 + brokers * 37 + topics * 40 + u64::from(image.total_partition_count()) * 50
}

/// Decodes the image and the consumer groups. Returns `None` if the bytes are invalid or in an
/// unknown format.
pub(crate) fn decode_snapshot(bytes: &[u8]) -> Option<(MetadataImage, GroupStore)> {
    let from = &mut &*bytes;
    let mut image = MetadataImage::default();
    let format = u8::decode_from(from)
        .filter(|format| [SNAPSHOT_FORMAT_V1, SNAPSHOT_FORMAT_V2].contains(format))?;
    (image.applied_index, image.next_producer_id) =
        (u64::decode_from(from)?, i64::decode_from(from)?);
    if format == SNAPSHOT_FORMAT_V2 {
        (image.initial_leader_epoch, image.strict_min_isr) = BinaryCodec::decode_from(from)?;
    }
    let brokers = u32::decode_from(from)?;
    let mut last = 0;
    for _ in 0..brokers {
        let (id, epoch, fenced, incarnation, last_change_index) = BinaryCodec::decode_from(from)?;
        if id <= last || !is_valid_broker_id(id) {
            return None;
        }
        image.set_broker(id, BrokerRegistration { epoch, fenced, incarnation, last_change_index });
        last = id;
    }
    for _ in 0..u32::decode_from(from)? {
        let (name, topic) = decode_topic(from, format)?;
        let in_order = image.topics.last_key_value().is_none_or(|(last, _)| **last < *name);
        if !in_order || image.topic_name(topic.id).is_some() {
            return None;
        }
        image.add_topic(name, topic);
        if image.total_partition_count() > MAX_CLUSTER_PARTITIONS {
            return None;
        }
    }
    let groups = match format {
        SNAPSHOT_FORMAT_V1 => GroupStore::default(),
        _ => GroupStore::decode_from(from)?,
    };
    let format_matches = format == min_snapshot_format_for(&image, groups.iter().next().is_some());
    (from.is_empty() && format_matches).then_some((image, groups))
}

fn decode_topic(from: &mut &[u8], format: u8) -> Option<(Arc<str>, TopicImage)> {
    let id = u64::decode_from(from)?;
    let length = u8::decode_from(from)?;
    let name = std::str::from_utf8(from.split_off(..usize::from(length))?).ok()?;
    let (initial_leader_epoch, settings) = match format {
        SNAPSHOT_FORMAT_V1 => Default::default(),
        _ => (i32::decode_from(from)?, TopicOverrides::decode_from(from)?),
    };
    let count = u32::decode_from(from)?;
    if !is_valid_topic_name(name) || !(1..=MAX_TOPIC_PARTITIONS).contains(&count) {
        return None;
    }
    let partitions = (0..count).map(|_| decode_partition(from, format).map(Arc::new));
    let partitions = partitions.collect::<Option<Vec<_>>>()?;
    Some((name.into(), TopicImage { id, initial_leader_epoch, settings, partitions }))
}

fn decode_partition(from: &mut &[u8], format: u8) -> Option<PartitionState> {
    let leader = u32::decode_from(from)? as i32;
    let (leader_epoch, partition_epoch, elected_unclean, high_watermark) =
        BinaryCodec::decode_from(from)?;
    let replicas = decode_host_ids(from, 1)?;
    let isr = decode_host_ids(from, 1)?;
    let eligible_replicas =
        if format == SNAPSHOT_FORMAT_V1 { Vec::new() } else { decode_host_ids(from, 0)? };
    let leader_valid = leader == -1 || isr.contains(&leader);
    let all_are_replicas =
        isr.iter().chain(&eligible_replicas).all(|replica| replicas.contains(replica));
    (leader_valid && all_are_replicas).then_some(PartitionState {
        replicas,
        isr,
        eligible_replicas,
        leader,
        leader_epoch,
        partition_epoch,
        elected_unclean,
        high_watermark,
    })
}

/// Decodes a list of at least `min` distinct host ids.
fn decode_host_ids(from: &mut &[u8], min: usize) -> Option<Vec<i32>> {
    let count = usize::from(u8::decode_from(from)?);
    if !(min..=MAX_BROKERS).contains(&count) {
        return None;
    }
    let mut hosts = Vec::with_capacity(count);
    for _ in 0..count {
        hosts.push(
            i32::decode_from(from).filter(|id| is_valid_broker_id(*id) && !hosts.contains(id))?,
        );
    }
    Some(hosts)
}
