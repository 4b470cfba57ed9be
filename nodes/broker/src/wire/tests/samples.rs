//! Generates a sample message from a schema, with every field that its version supports. Nullable
//! fields are null in the second of each array's two elements, and at the top level in odd
//! versions.

use bytes::BufMut;

use crate::api::schema::{Group, Kind, Schema, request};

struct Sample {
    out: Vec<u8>,
    version: i16,
    flexible: bool,
    /// Whether nullable fields have values.
    fill_nullable: bool,
    /// Whether to add unknown tagged fields. Produce gets none, because its decoder drops them.
    unknown_tags: bool,
    /// The last value written to a numeric field, so that nearby fields differ.
    number: u8,
}

/// Returns the encoded body of a sample message.
pub(super) fn body(schema: &Schema, version: i16) -> Vec<u8> {
    let flexible = version >= schema.flexible;
    let fill_nullable = version % 2 == 0;
    let unknown_tags = !std::ptr::eq(schema, &request::PRODUCE);
    let mut sample =
        Sample { out: Vec::new(), version, flexible, fill_nullable, unknown_tags, number: 0 };
    sample.group(schema.body);
    sample.out
}

impl Sample {
    fn varint(&mut self, mut n: usize) {
        while n >= 0x80 {
            self.out.push(n as u8 | 0x80);
            n >>= 7;
        }
        self.out.push(n as u8);
    }

    fn length(&mut self, n: Option<usize>, wide: bool) {
        match n.map_or(-1, |n| n as i32) {
            n if self.flexible => self.varint((n + 1) as usize),
            n if wide => self.out.put_i32(n),
            n => self.out.put_i16(n as i16),
        }
    }

    fn kind(&mut self, kind: &Kind) {
        match kind {
            // A one-byte field may be a boolean.
            Kind::Fixed(1) => self.out.push(1),
            Kind::Fixed(n) => {
                self.number = self.number % 100 + 1;
                self.out.resize(self.out.len() + n - 1, 0);
                self.out.push(self.number);
            }
            Kind::Text(true) | Kind::List(_, true) if !self.fill_nullable => {
                self.length(None, matches!(kind, Kind::List(..)));
            }
            Kind::Text(_) => {
                self.length(Some("ein Thema ä".len()), false);
                self.out.extend_from_slice("ein Thema ä".as_bytes());
            }
            Kind::Blob => {
                self.length(Some(300), true);
                self.out.resize(self.out.len() + 300, 7);
            }
            Kind::List(of, _) => {
                self.length(Some(2), true);
                let fill_nullable = std::mem::replace(&mut self.fill_nullable, true);
                self.kind(of);
                self.fill_nullable = false;
                self.kind(of);
                self.fill_nullable = fill_nullable;
            }
            Kind::Group(group) => self.group(group),
        }
    }

    fn group(&mut self, group: &Group) {
        group.kinds(self.version).for_each(|kind| self.kind(kind));
        if !self.flexible {
            return;
        }
        let known: Vec<_> = group.tagged.iter().filter(|t| t.2 <= self.version).collect();
        self.varint(known.len() + usize::from(self.unknown_tags));
        let fill_nullable = std::mem::replace(&mut self.fill_nullable, true);
        for tagged in known {
            let before = std::mem::take(&mut self.out);
            self.kind(&tagged.1);
            let field = std::mem::replace(&mut self.out, before);
            self.varint(tagged.0 as usize);
            self.varint(field.len());
            self.out.extend(field);
        }
        self.fill_nullable = fill_nullable;
        if self.unknown_tags {
            self.out.extend_from_slice(&[99, 5, b'l', b'a', b't', b'e', b'r']);
        }
    }
}
