//! Generates a sample message from a schema, with every field that its version supports. Nullable
//! fields are null in the second of each array's two elements, and at the top level in odd
//! versions.

use bytes::BufMut;

use crate::api::schema::{MessageSchema, StructSchema, WireType, request};

struct SampleMessageWriter {
    out: Vec<u8>,
    version: i16,
    flexible: bool,
    /// Whether nullable fields have values.
    fill_nullable: bool,
    /// Whether to add unknown tagged fields. Produce gets none, because its decoder drops them.
    add_unknown_tags: bool,
    /// The last value written to a numeric field, so that nearby fields differ.
    last_numeric_value: u8,
}

/// Returns the encoded body of a sample message.
pub(super) fn sample_message_body(schema: &MessageSchema, version: i16) -> Vec<u8> {
    let flexible = version >= schema.first_flexible_version;
    let fill_nullable = version % 2 == 0;
    let add_unknown_tags = !std::ptr::eq(schema, &request::PRODUCE_SCHEMA);
    let mut sample = SampleMessageWriter {
        out: Vec::new(),
        version,
        flexible,
        fill_nullable,
        add_unknown_tags,
        last_numeric_value: 0,
    };
    sample.write_struct(schema.body);
    sample.out
}

impl SampleMessageWriter {
    fn write_varint(&mut self, mut n: usize) {
        while n >= 0x80 {
            self.out.push(n as u8 | 0x80);
            n >>= 7;
        }
        self.out.push(n as u8);
    }

    fn write_length_prefix(&mut self, n: Option<usize>, wide: bool) {
        match n.map_or(-1, |n| n as i32) {
            n if self.flexible => self.write_varint((n + 1) as usize),
            n if wide => self.out.put_i32(n),
            n => self.out.put_i16(n as i16),
        }
    }

    fn write_field(&mut self, kind: &WireType) {
        match kind {
            // A one-byte field may be a boolean.
            WireType::Fixed(1) => self.out.push(1),
            WireType::Fixed(n) => {
                self.last_numeric_value = self.last_numeric_value % 100 + 1;
                self.out.resize(self.out.len() + n - 1, 0);
                self.out.push(self.last_numeric_value);
            }
            WireType::Text(true) | WireType::Array(_, true) if !self.fill_nullable => {
                self.write_length_prefix(None, matches!(kind, WireType::Array(..)));
            }
            WireType::Text(_) => {
                self.write_length_prefix(Some("ein Thema ä".len()), false);
                self.out.extend_from_slice("ein Thema ä".as_bytes());
            }
            WireType::Blob => {
                self.write_length_prefix(Some(300), true);
                self.out.resize(self.out.len() + 300, 7);
            }
            WireType::Array(of, _) => {
                self.write_length_prefix(Some(2), true);
                let fill_nullable = std::mem::replace(&mut self.fill_nullable, true);
                self.write_field(of);
                self.fill_nullable = false;
                self.write_field(of);
                self.fill_nullable = fill_nullable;
            }
            WireType::Struct(group) => self.write_struct(group),
        }
    }

    fn write_struct(&mut self, group: &StructSchema) {
        group.field_types(self.version).for_each(|kind| self.write_field(kind));
        if !self.flexible {
            return;
        }
        let known: Vec<_> = group.tagged_fields.iter().filter(|t| t.2 <= self.version).collect();
        self.write_varint(known.len() + usize::from(self.add_unknown_tags));
        let fill_nullable = std::mem::replace(&mut self.fill_nullable, true);
        for tagged in known {
            let before = std::mem::take(&mut self.out);
            self.write_field(&tagged.1);
            let field = std::mem::replace(&mut self.out, before);
            self.write_varint(tagged.0 as usize);
            self.write_varint(field.len());
            self.out.extend(field);
        }
        self.fill_nullable = fill_nullable;
        if self.add_unknown_tags {
            self.out.extend_from_slice(&[99, 5, b'l', b'a', b't', b'e', b'r']);
        }
    }
}
