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

use super::command::{MAX_HOSTS, MAX_V1_PARTITIONS, is_valid_host_id};
use super::image::{Broker, Image, PartitionState, Topic};
use super::settings::Settings;
use super::topics::{MAX_PARTITIONS, MAX_TOPIC_PARTITIONS, is_valid_topic_name};
use crate::coding::Coded;
use crate::groups::store::GroupStore;

/// Format 1 is the first version's format. Format 2 can represent every image.
const FORMAT_V1: u8 = 1;
const FORMAT_V2: u8 = 2;

/// Returns the oldest format that can represent the image.
fn required_format(image: &Image, has_groups: bool) -> u8 {
    let fits_v1 = |topic: &Arc<Topic>| {
        let Topic { first_epoch, settings, partitions, .. } = &**topic;
        *first_epoch == 0 && settings.is_empty() && partitions.len() <= MAX_V1_PARTITIONS as usize
    };
    match !has_groups
        && image.strict_min_isr == 0
        && image.first_epoch == 0
        && image.topics.values().all(fits_v1)
    {
        true => FORMAT_V1,
        false => FORMAT_V2,
    }
}

/// Encodes the consumer groups, or returns `None` if there are none.
pub(crate) fn encode_groups(store: &GroupStore) -> Option<Vec<u8>> {
    store.all().next().map(|_| store.encode())
}

/// Encodes the image, followed by the already encoded consumer groups.
pub(crate) fn encode(image: &Image, groups: Option<Vec<u8>>) -> Bytes {
    let mut out = Vec::with_capacity(size(image) as usize);
    let format = required_format(image, groups.is_some());
    (format, image.applied, image.next_producer).put(&mut out);
    if format == FORMAT_V2 {
        (image.first_epoch, image.strict_min_isr).put(&mut out);
    }
    (image.brokers.len() as u32).put(&mut out);
    for (id, b) in &image.brokers {
        (*id, b.epoch, b.fenced, b.incarnation, b.changed_at).put(&mut out);
    }
    (image.topics.len() as u32).put(&mut out);
    for (name, topic) in &image.topics {
        (topic.id, name.len() as u8, name.clone()).put(&mut out);
        if format == FORMAT_V2 {
            topic.first_epoch.put(&mut out);
            topic.settings.put(&mut out);
        }
        (topic.partitions.len() as u32).put(&mut out);
        for state in &topic.partitions {
            let PartitionState { leader, leader_epoch, partition_epoch, unclean, .. } = **state;
            // -1 if the partition has no leader.
            let leader = leader as u32;
            (leader, leader_epoch, partition_epoch, unclean, state.watermark).put(&mut out);
            for hosts in [&state.replicas, &state.isr] {
                out.push(hosts.len() as u8);
                hosts.put(&mut out);
            }
            if format == FORMAT_V2 {
                out.push(state.eligible.len() as u8);
                state.eligible.put(&mut out);
            }
        }
    }
    if format == FORMAT_V2 {
        out.extend(groups.unwrap_or_else(|| GroupStore::default().encode()));
    }
    out.into()
}

/// Estimates the size of the output of `encode` without visiting the partitions.
pub(crate) fn size(image: &Image) -> u64 {
    let brokers = image.brokers.len() as u64;
    let topics = image.topics.len() as u64;
    25 + brokers * 37 + topics * 40 + u64::from(image.partition_count()) * 50
}

/// Decodes the image and the consumer groups. Returns `None` if the bytes are invalid or in an
/// unknown format.
pub(crate) fn decode(bytes: &[u8]) -> Option<(Image, GroupStore)> {
    let from = &mut &*bytes;
    let mut image = Image::default();
    let format = u8::take(from).filter(|format| [FORMAT_V1, FORMAT_V2].contains(format))?;
    (image.applied, image.next_producer) = (u64::take(from)?, i64::take(from)?);
    if format == FORMAT_V2 {
        (image.first_epoch, image.strict_min_isr) = Coded::take(from)?;
    }
    let brokers = u32::take(from)?;
    let mut last = 0;
    for _ in 0..brokers {
        let (id, epoch, fenced, incarnation, changed_at) = Coded::take(from)?;
        if id <= last || !is_valid_host_id(id) {
            return None;
        }
        image.set_broker(id, Broker { epoch, fenced, incarnation, changed_at });
        last = id;
    }
    for _ in 0..u32::take(from)? {
        let (name, topic) = decode_topic(from, format)?;
        let in_order = image.topics.last_key_value().is_none_or(|(last, _)| **last < *name);
        if !in_order || image.topic_name(topic.id).is_some() {
            return None;
        }
        image.add_topic(name, topic);
        if image.partition_count() > MAX_PARTITIONS {
            return None;
        }
    }
    let groups = match format {
        FORMAT_V1 => GroupStore::default(),
        _ => GroupStore::take(from)?,
    };
    let format_matches = format == required_format(&image, groups.all().next().is_some());
    (from.is_empty() && format_matches).then_some((image, groups))
}

fn decode_topic(from: &mut &[u8], format: u8) -> Option<(Arc<str>, Topic)> {
    let id = u64::take(from)?;
    let length = u8::take(from)?;
    let name = std::str::from_utf8(from.split_off(..usize::from(length))?).ok()?;
    let (first_epoch, settings) = match format {
        FORMAT_V1 => Default::default(),
        _ => (i32::take(from)?, Settings::take(from)?),
    };
    let count = u32::take(from)?;
    if !is_valid_topic_name(name) || !(1..=MAX_TOPIC_PARTITIONS).contains(&count) {
        return None;
    }
    let partitions = (0..count).map(|_| decode_partition(from, format).map(Arc::new));
    let partitions = partitions.collect::<Option<Vec<_>>>()?;
    Some((name.into(), Topic { id, first_epoch, settings, partitions }))
}

fn decode_partition(from: &mut &[u8], format: u8) -> Option<PartitionState> {
    let leader = u32::take(from)? as i32;
    let (leader_epoch, partition_epoch, unclean, watermark) = Coded::take(from)?;
    let replicas = decode_hosts(from, 1)?;
    let isr = decode_hosts(from, 1)?;
    let eligible = if format == FORMAT_V1 { Vec::new() } else { decode_hosts(from, 0)? };
    let leader_valid = leader == -1 || isr.contains(&leader);
    let all_are_replicas = isr.iter().chain(&eligible).all(|replica| replicas.contains(replica));
    (leader_valid && all_are_replicas).then_some(PartitionState {
        replicas,
        isr,
        eligible,
        leader,
        leader_epoch,
        partition_epoch,
        unclean,
        watermark,
    })
}

/// Decodes a list of at least `min` distinct host ids.
fn decode_hosts(from: &mut &[u8], min: usize) -> Option<Vec<i32>> {
    let count = usize::from(u8::take(from)?);
    if !(min..=MAX_HOSTS).contains(&count) {
        return None;
    }
    let mut hosts = Vec::with_capacity(count);
    for _ in 0..count {
        hosts.push(i32::take(from).filter(|id| is_valid_host_id(*id) && !hosts.contains(id))?);
    }
    Some(hosts)
}
