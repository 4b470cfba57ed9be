//! The snapshot file format: a 64-byte header, the membership, then the state machine's image.
//!
//! ```text
//!  0 crc32 of bytes 4.. of the header and of the membership   16 group
//!  4 magic "wtks"                                             20 format, counted from 0
//!  8 membership length                                        24 index   32 term   40 chain
//! 12 crc32 of the image                                       48 image length   56 base index
//! ```
//!
//! The base index is 0 if the image is the full state. Otherwise the image is a delta against the
//! snapshot at that index. A file may contain several such sections, each based on the previous
//! one.
//!
//! The image's CRC is combined from the CRCs of its parts, so writing a large image does not reread
//! data that the log has already checksummed. Loading verifies the entire image.

use bytes::{BufMut, Bytes, BytesMut};
use host::Chunks;
use raft::eraftpb::ConfState;

use crate::format::UNKNOWN_FORMAT_MESSAGE;
use crate::log::LogPosition;
use crate::rope::{LittleEndianReader, RopeReader};
use crate::wal::codec::{MAX_RECORD_CONTEXT_LEN, decode_conf_state, encode_conf_state};

pub(crate) const SECTION_HEADER_LEN: usize = 64;
/// The maximum snapshot size in bytes. A larger transfer is rejected before it starts.
pub(crate) const MAX_SNAPSHOT_BYTES: u64 = 64 << 30;
const SNAPSHOT_MAGIC: u32 = u32::from_le_bytes(*b"wtks");
/// The version of the file format, independent of the format of the state machine's image.
const SNAPSHOT_FORMAT_VERSION: u32 = 0;
/// Reading a shorter part twice costs less than combining its CRC-32 with that of the image.
const CRC_COMBINE_MIN_LEN: usize = 2 << 10;

/// A state machine's data as one rope, with its crc32.
#[derive(Clone, Debug, Default)]
pub struct SnapshotImage {
    data: Chunks,
    crc_hasher: crc32fast::Hasher,
}

impl SnapshotImage {
    /// Creates an empty image.
    pub fn new() -> SnapshotImage {
        SnapshotImage::default()
    }

    /// Appends `part` and computes its CRC-32.
    pub fn push(&mut self, part: Bytes) {
        self.crc_hasher.update(&part);
        self.data.push(part);
    }

    /// Appends `part`, whose CRC-32 is `crc`, without reading it unless it is short. If the two
    /// disagree, the snapshot will not load.
    pub fn push_with_crc(&mut self, part: Bytes, crc: u32) {
        if part.len() < CRC_COMBINE_MIN_LEN && crc32fast::hash(&part) == crc {
            return self.push(part);
        }
        let part_crc = crc32fast::Hasher::new_with_initial_len(crc, part.len() as u64);
        self.crc_hasher.combine(&part_crc);
        self.data.push(part);
    }

    /// The contents of the image.
    pub fn data(&self) -> &Chunks {
        &self.data
    }
}

/// Returns the path of a completed snapshot.
pub(crate) fn snapshot_path(group: u32, index: u64) -> String {
    format!("snap/{group}-{index:016}")
}

/// Encodes a snapshot file.
pub(crate) fn encode_snapshot_file(
    group: u32,
    position: LogPosition,
    conf: &ConfState,
    (since, image): (u64, &SnapshotImage),
) -> Chunks {
    let members = encode_conf_state(conf);
    let mut out = BytesMut::with_capacity(SECTION_HEADER_LEN + members.len());
    out.put_u32_le(0);
    out.put_u32_le(SNAPSHOT_MAGIC);
    out.put_u32_le(members.len() as u32);
    out.put_u32_le(image.crc_hasher.clone().finalize());
    out.put_u32_le(group);
    out.put_u32_le(SNAPSHOT_FORMAT_VERSION);
    out.put_u64_le(position.index);
    out.put_u64_le(position.term);
    out.put_u64_le(position.chain_hash);
    out.put_u64_le(image.data.len());
    out.put_u64_le(since);
    assert_eq!(out.len(), SECTION_HEADER_LEN);
    out.put_slice(&members);
    let crc = crc32fast::hash(&out[4..]);
    out[..4].copy_from_slice(&crc.to_le_bytes());
    let mut chunks = Chunks::from(out.freeze());
    chunks.extend(&image.data);
    chunks
}

/// One decoded section of a snapshot file: a full snapshot or a delta.
#[derive(Debug)]
pub(crate) struct SnapshotSection {
    /// The index of the base snapshot, or 0 for a full snapshot.
    pub(crate) base_index: u64,
    pub(crate) group: u32,
    pub(crate) log_position: LogPosition,
    pub(crate) conf_state: ConfState,
    pub(crate) image: Chunks,
}

/// The fixed-size header of a section, parsed but not yet verified.
struct SnapshotSectionHeader {
    header_crc: u32,
    membership_len: u32,
    image_crc: u32,
    group: u32,
    format_version: u32,
    log_position: LogPosition,
    image_len: u64,
    base_index: u64,
}

impl SnapshotSectionHeader {
    fn parse(header: &[u8]) -> Result<SnapshotSectionHeader, &'static str> {
        let numbers = || {
            let mut n = LittleEndianReader(header);
            let header_crc = n.u32()?;
            let magic = n.u32()?;
            let members = n.u32()?;
            let image_crc = n.u32()?;
            let group = n.u32()?;
            let format_version = n.u32()?;
            let log_position =
                LogPosition { index: n.u64()?, term: n.u64()?, chain_hash: n.u64()? };
            let image_len = n.u64()?;
            let base_index = n.u64()?;
            let head = SnapshotSectionHeader {
                header_crc,
                membership_len: members,
                image_crc,
                group,
                format_version,
                log_position,
                image_len,
                base_index,
            };
            Some((magic, head))
        };
        let (magic, head) = numbers().ok_or("the header is truncated")?;
        let plausible = magic == SNAPSHOT_MAGIC
            && (1..=MAX_RECORD_CONTEXT_LEN).contains(&(head.membership_len as usize));
        if plausible { Ok(head) } else { Err("not a snapshot file") }
    }

    /// Verifies the checksum of the header and membership, and returns the decoded membership.
    fn verify(&self, header: &[u8], members: &[u8]) -> Result<ConfState, &'static str> {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&header[4..]);
        hasher.update(members);
        if hasher.finalize() != self.header_crc {
            return Err("header checksum mismatch");
        }
        decode_conf_state(members)
            .filter(|_| self.format_version == SNAPSHOT_FORMAT_VERSION)
            .ok_or(UNKNOWN_FORMAT_MESSAGE)
    }
}

/// Returns the index of the base snapshot named in `header`, or 0 for a full snapshot.
pub(crate) fn parse_base_index(header: &[u8]) -> Result<u64, &'static str> {
    SnapshotSectionHeader::parse(header).map(|head| head.base_index)
}

/// Decodes and verifies a file. Returns at least one section.
pub(crate) fn decode_snapshot_file(chunks: &Chunks) -> Result<Vec<SnapshotSection>, &'static str> {
    let mut all = Vec::<SnapshotSection>::new();
    let mut at = 0;
    while all.is_empty() || at < chunks.len() {
        let (decoded, len) = decode_section(&chunks.slice(at, chunks.len() - at))?;
        let follows = |last: &SnapshotSection| {
            (decoded.group, decoded.base_index) == (last.group, last.log_position.index)
        };
        if !all.last().is_none_or(follows) {
            return Err("a section is not based on the previous one");
        }
        all.push(decoded);
        at += len;
    }
    Ok(all)
}

/// Decodes the first section of `chunks` and returns it with its length.
fn decode_section(chunks: &Chunks) -> Result<(SnapshotSection, u64), &'static str> {
    let mut reader = RopeReader::new(chunks);
    let header = reader.take(SECTION_HEADER_LEN as u64).ok_or("the header is truncated")?;
    let head = SnapshotSectionHeader::parse(&header)?;
    let members =
        reader.take(u64::from(head.membership_len)).ok_or("the membership is truncated")?;
    let conf_state = head.verify(&header, &members)?;
    let image_offset = reader.position();
    let len = head.image_len;
    if len > reader.left() {
        return Err("the image length exceeds the file size");
    }
    let image = chunks.slice(image_offset, len);
    let mut hasher = crc32fast::Hasher::new();
    image.parts().for_each(|part| host::crc::update_checksum(&mut hasher, part));
    if hasher.finalize() != head.image_crc {
        return Err("image checksum mismatch");
    }
    let SnapshotSectionHeader { group, log_position, base_index, .. } = head;
    Ok((SnapshotSection { group, log_position, conf_state, image, base_index }, image_offset + len))
}

/// Verifies an incoming snapshot file without buffering it. The file must match its announcement
/// before it gets its final name, because the snapshot then replaces log entries.
pub(crate) struct SnapshotStreamVerifier<'a> {
    pub(crate) group: u32,
    pub(crate) announced_position: LogPosition,
    pub(crate) announced_conf: &'a ConfState,
    /// The length of the whole file.
    pub(crate) announced_len: u64,
    /// The offset of the current section.
    section_start_offset: u64,
    /// The index of the snapshot that the current section must be based on.
    expected_base_index: u64,
    /// The current section's header and membership, as received so far.
    header_buffer: Vec<u8>,
    section_header: Option<SnapshotSectionHeader>,
    image_hasher: crc32fast::Hasher,
    /// The number of image bytes still to come in the current section.
    image_bytes_left: u64,
}

impl<'a> SnapshotStreamVerifier<'a> {
    pub(crate) fn new(
        group: u32,
        announced_position: LogPosition,
        announced_conf: &'a ConfState,
        announced_len: u64,
    ) -> SnapshotStreamVerifier<'a> {
        SnapshotStreamVerifier {
            group,
            announced_position,
            announced_conf,
            announced_len,
            section_start_offset: 0,
            expected_base_index: 0,
            header_buffer: Vec::new(),
            section_header: None,
            image_hasher: crc32fast::Hasher::new(),
            image_bytes_left: 0,
        }
    }

    /// Verifies the next bytes. Fails as soon as they cannot belong to the announced file.
    pub(crate) fn push(&mut self, piece: &Chunks) -> Result<(), &'static str> {
        piece.parts().try_for_each(|part| self.push_slice(part))
    }

    fn push_slice(&mut self, mut part: &[u8]) -> Result<(), &'static str> {
        while !part.is_empty() {
            let members = self.section_header.as_ref().map_or(0, |h| h.membership_len as usize);
            let missing = SECTION_HEADER_LEN + members - self.header_buffer.len();
            if missing > 0 {
                let (front, rest) = part.split_at(missing.min(part.len()));
                self.header_buffer.extend_from_slice(front);
                part = rest;
                if front.len() < missing {
                    return Ok(());
                }
                match &self.section_header {
                    None => {
                        self.section_header =
                            Some(SnapshotSectionHeader::parse(&self.header_buffer)?)
                    }
                    Some(head) => self.image_bytes_left = self.check_section_header(head)?,
                }
            } else {
                let (image, rest) = part.split_at(part.len().min(self.image_bytes_left as usize));
                self.image_hasher.update(image);
                self.image_bytes_left -= image.len() as u64;
                part = rest;
            }
            let members = self.section_header.as_ref().map_or(0, |h| h.membership_len as usize);
            if members > 0
                && self.header_buffer.len() == SECTION_HEADER_LEN + members
                && self.image_bytes_left == 0
            {
                self.finish_section()?;
            }
        }
        Ok(())
    }

    /// Checks the current section's header and membership against the announcement. Returns the
    /// image length.
    fn check_section_header(&self, head: &SnapshotSectionHeader) -> Result<u64, &'static str> {
        let (header, members) = self.header_buffer.split_at(SECTION_HEADER_LEN);
        let conf = head.verify(header, members)?;
        let front = self.section_start_offset + self.header_buffer.len() as u64;
        let end = head.image_len.checked_add(front);
        if end.is_none_or(|end| end > self.announced_len) {
            return Err("the length does not match the announcement");
        }
        let fits = match end == Some(self.announced_len) {
            true => head.log_position == self.announced_position && conf == *self.announced_conf,
            false => head.log_position.index < self.announced_position.index,
        };
        if !fits || (head.group, head.base_index) != (self.group, self.expected_base_index) {
            return Err("the snapshot does not match the announcement");
        }
        Ok(head.image_len)
    }

    /// Verifies the image checksum of a fully received section and moves on to the next.
    fn finish_section(&mut self) -> Result<(), &'static str> {
        let head = self.section_header.take().expect("the header was received");
        self.section_start_offset += self.header_buffer.len() as u64 + head.image_len;
        self.expected_base_index = head.log_position.index;
        self.header_buffer.clear();
        let fits = std::mem::take(&mut self.image_hasher).finalize() == head.image_crc;
        if fits { Ok(()) } else { Err("image checksum mismatch") }
    }

    /// Checks that the snapshot is complete, after all announced bytes were pushed.
    pub(crate) fn finish(self) -> Result<(), &'static str> {
        let complete = self.section_start_offset == self.announced_len
            && self.expected_base_index == self.announced_position.index;
        if complete { Ok(()) } else { Err("the snapshot is truncated") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn sample_file_and_image() -> (Chunks, Chunks) {
        let mut image = SnapshotImage::new();
        image.push(Bytes::from_static(b"head"));
        let body = Bytes::from(vec![5u8; 3000]);
        image.push_with_crc(body.clone(), crc32fast::hash(&body));
        image.push(Bytes::from_static(b"tail"));
        let conf = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
        (
            encode_snapshot_file(
                3,
                LogPosition { index: 9, term: 2, chain_hash: 4 },
                &conf,
                (0, &image),
            ),
            image.data,
        )
    }

    /// A full snapshot and two deltas, ending in the snapshot of `sample_file_and_image`.
    fn sample_delta_chain() -> Chunks {
        let conf = ConfState { voters: vec![1, 2], ..ConfState::default() };
        let mut file = Chunks::new();
        for (since, index) in [(0, 5), (5, 7)] {
            let mut image = SnapshotImage::new();
            image.push(vec![index as u8; 300 * (index as usize - 5)].into());
            file.extend(&encode_snapshot_file(
                3,
                LogPosition { index, term: 2, chain_hash: 3 },
                &conf,
                (since, &image),
            ));
        }
        let (last, image) = sample_file_and_image();
        let conf = decode_snapshot_file(&last).unwrap().remove(0).conf_state;
        let image = SnapshotImage { crc_hasher: crc_hasher_of(&image), data: image };
        file.extend(&encode_snapshot_file(
            3,
            LogPosition { index: 9, term: 2, chain_hash: 4 },
            &conf,
            (7, &image),
        ));
        file
    }

    #[test]
    fn damaged_part_gets_no_valid_checksum() {
        for len in [1, CRC_COMBINE_MIN_LEN] {
            let crc = crc32fast::hash(&vec![5; len]);
            for byte in [5, 6] {
                let mut image = SnapshotImage::new();
                image.push_with_crc(vec![byte; len].into(), crc);
                assert_eq!(image.crc_hasher.finalize(), crc);
            }
        }
    }

    fn crc_hasher_of(data: &Chunks) -> crc32fast::Hasher {
        let mut crc = crc32fast::Hasher::new();
        data.parts().for_each(|part| crc.update(part));
        crc
    }

    #[test]
    fn each_section_must_be_based_on_the_previous() {
        let file = sample_delta_chain();
        let all = decode_snapshot_file(&file).unwrap();
        let marks: Vec<_> =
            all.iter().map(|r| (r.base_index, r.log_position.index, r.image.len())).collect();
        assert_eq!(marks, [(0, 5, 0), (5, 7, 600), (7, 9, sample_file_and_image().1.len())]);
        // Drop the middle section.
        let first = SECTION_HEADER_LEN as u64 + 32;
        let last = all[2].image.len() + SECTION_HEADER_LEN as u64 + 40;
        let mut with_hole = file.slice(0, first);
        with_hole.extend(&file.slice(file.len() - last, last));
        assert_eq!(
            decode_snapshot_file(&with_hole).unwrap_err(),
            "a section is not based on the previous one"
        );
        assert!(!passes_stream_verifier(&with_hole, all[2].log_position, &[1, 2, 3], 50));
    }

    #[test]
    fn snapshot_round_trips() {
        let (file, data) = sample_file_and_image();
        let read = decode_snapshot_file(&file).unwrap().remove(0);
        assert_eq!(
            (read.group, read.log_position.index, &read.conf_state.voters[..]),
            (3, 9, &[1, 2, 3][..])
        );
        assert_eq!(read.image, data);
    }

    fn passes_stream_verifier(
        file: &Chunks,
        announced: LogPosition,
        voters: &[u64],
        step: usize,
    ) -> bool {
        let conf = ConfState { voters: voters.to_vec(), ..ConfState::default() };
        let mut verifier = SnapshotStreamVerifier::new(3, announced, &conf, file.len());
        let flat = file.to_bytes();
        let mut pieces = flat.chunks(step).map(|c| Chunks::from(c.to_vec()));
        pieces.all(|piece| verifier.push(&piece).is_ok()) && verifier.finish().is_ok()
    }

    #[test]
    fn incoming_file_must_match_announcement() {
        let position = LogPosition { index: 9, term: 2, chain_hash: 4 };
        let steps = [1, 7, 64, 100, 10_000].into_iter();
        for (step, file) in
            steps.flat_map(|step| [(step, sample_file_and_image().0), (step, sample_delta_chain())])
        {
            assert!(passes_stream_verifier(&file, position, &[1, 2, 3], step));
            assert!(!passes_stream_verifier(
                &file,
                LogPosition { index: 10, ..position },
                &[1, 2, 3],
                step
            ));
            assert!(!passes_stream_verifier(
                &file,
                LogPosition { chain_hash: 5, ..position },
                &[1, 2, 3],
                step
            ));
            assert!(!passes_stream_verifier(&file, position, &[1, 2], step));
            assert!(!passes_stream_verifier(
                &file.slice(0, file.len() - 1),
                position,
                &[1, 2, 3],
                step
            ));
            assert!(!passes_stream_verifier(&file.slice(0, 70), position, &[1, 2, 3], step));
        }
    }

    #[test]
    fn unknown_format_is_distinguished_from_corruption() {
        let mut bytes = sample_file_and_image().0.to_bytes().to_vec();
        let conf = ConfState::default();
        bytes[20] = 1;
        let damaged = Chunks::from(bytes.clone());
        assert_eq!(decode_snapshot_file(&damaged).unwrap_err(), "header checksum mismatch");
        let members = u32::from_le_bytes(bytes[8..12].try_into().unwrap()) as usize;
        let crc = crc32fast::hash(&bytes[4..SECTION_HEADER_LEN + members]);
        bytes[..4].copy_from_slice(&crc.to_le_bytes());
        let later = Chunks::from(bytes);
        assert_eq!(decode_snapshot_file(&later).unwrap_err(), UNKNOWN_FORMAT_MESSAGE);
        let mut verifier = SnapshotStreamVerifier::new(3, LogPosition::START, &conf, later.len());
        assert_eq!(verifier.push(&later), Err(UNKNOWN_FORMAT_MESSAGE));
    }

    proptest! {
        #[test]
        fn corruption_is_detected_during_transfer(
            at in any::<prop::sample::Index>(),
            flip in 1u8..,
            step in 1usize..500,
            chained in any::<bool>(),
        ) {
            let file = if chained { sample_delta_chain() } else { sample_file_and_image().0 };
            let mut bytes = file.to_bytes().to_vec();
            let at = at.index(bytes.len());
            bytes[at] ^= flip;
            let position = LogPosition { index: 9, term: 2, chain_hash: 4 };
            prop_assert!(!passes_stream_verifier(&Chunks::from(bytes), position, &[1, 2, 3], step));
        }

        #[test]
        fn corruption_is_detected(at in any::<prop::sample::Index>(), flip in 1u8..) {
            let mut bytes = sample_file_and_image().0.to_bytes().to_vec();
            let at = at.index(bytes.len());
            bytes[at] ^= flip;
            prop_assert!(decode_snapshot_file(&Chunks::from(bytes)).is_err());
        }

        #[test]
        fn truncation_is_detected(at in any::<prop::sample::Index>()) {
            let bytes = sample_file_and_image().0.to_bytes();
            let cut = bytes.slice(..at.index(bytes.len()));
            prop_assert!(decode_snapshot_file(&Chunks::from(cut)).is_err());
        }
    }
}
