//! A message of any kind with everything in it that its version can say, written as its schema has it. Of two
//! elements of a list the second lacks what may be missing, and so does the message itself in odd versions.

use bytes::BufMut;

use crate::api::schema::{Group, Kind, Schema, request};

struct Sample {
    out: Vec<u8>,
    version: i16,
    flexible: bool,
    /// Whether what may be missing is there.
    whole: bool,
    /// Whether there are tagged fields that nobody knows. Of those of a Produce nothing is kept.
    strange: bool,
    /// The last number, so that no two are the same for long.
    number: u8,
}

/// The message's bytes.
pub(super) fn body(schema: &Schema, version: i16) -> Vec<u8> {
    let flexible = version >= schema.flexible;
    let whole = version % 2 == 0;
    let strange = !std::ptr::eq(schema, &request::PRODUCE);
    let mut sample = Sample { out: Vec::new(), version, flexible, whole, strange, number: 0 };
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
            // It may be a flag.
            Kind::Fixed(1) => self.out.push(1),
            Kind::Fixed(n) => {
                self.number = self.number % 100 + 1;
                self.out.resize(self.out.len() + n - 1, 0);
                self.out.push(self.number);
            }
            Kind::Text(true) | Kind::List(_, true) if !self.whole => {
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
                let whole = std::mem::replace(&mut self.whole, true);
                self.kind(of);
                self.whole = false;
                self.kind(of);
                self.whole = whole;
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
        self.varint(known.len() + usize::from(self.strange));
        let whole = std::mem::replace(&mut self.whole, true);
        for tagged in known {
            let before = std::mem::take(&mut self.out);
            self.kind(&tagged.1);
            let field = std::mem::replace(&mut self.out, before);
            self.varint(tagged.0 as usize);
            self.varint(field.len());
            self.out.extend(field);
        }
        self.whole = whole;
        if self.strange {
            self.out.extend_from_slice(&[99, 5, b'l', b'a', b't', b'e', b'r']);
        }
    }
}
