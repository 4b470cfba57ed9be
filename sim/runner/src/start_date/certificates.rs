//! Finds the periods of validity in any bytes, such as a keystore, a script or an executable.
//!
//! A parser would need to know where a certificate starts, and the format around it. But in DER the
//! two times are adjacent and unmistakable, and so are those of a revocation list. Source: RFC 5280,
//! 4.1.2.5 and 5.1.2.4; RFC 7468 for PEM.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use host::settings::Setting;
use memchr::memmem::find_iter;
use seed::scenario::date::StartDate;

/// The tag and the length of a `UTCTime` and of a `GeneralizedTime`.
const TIME_HEADERS: [[u8; 2]; 2] = [[0x17, 13], [0x18, 15]];
const PEM_START: &[u8] = b"-----BEGIN ";
/// The same in base64, as Kubernetes stores it.
const ENCODED_PEM_START: &[u8] = b"LS0tLS1CRUdJTi";
/// The times come before the key and the extensions.
const BASE64_CHARS_MAX: usize = 4096;
/// PKCS #12 encrypts its certificates, but Java's `keytool` gives each key the id `Time MILLISECONDS`,
/// an `OCTET STRING`. Its certificates last 90 days by default.
const KEYTOOL_ID_START: &[u8] = b"\x04\x12Time ";
const KEYTOOL_VALIDITY_SECONDS: u64 = 90 * 86_400;

/// In seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    pub not_before: u64,
    pub not_after: u64,
}

impl Validity {
    pub fn overlap(self, other: Validity) -> Option<Validity> {
        let not_before = self.not_before.max(other.not_before);
        let not_after = self.not_after.min(other.not_after);
        (not_before < not_after).then_some(Validity { not_before, not_after })
    }
}

pub fn find(bytes: &[u8]) -> Vec<Validity> {
    let mut found = find_in_der(bytes);
    found.extend(find_in_pem(bytes));
    for at in find_iter(bytes, ENCODED_PEM_START) {
        found.extend(find_in_pem(&decode_base64(&bytes[at..])));
    }
    found.extend(find_iter(bytes, KEYTOOL_ID_START).filter_map(|at| {
        let seconds = bytes[at + KEYTOOL_ID_START.len()..].get(..10)?;
        let not_before = parse_number(seconds)?;
        Some(Validity { not_before, not_after: not_before + KEYTOOL_VALIDITY_SECONDS })
    }));
    found
}

fn find_in_pem(bytes: &[u8]) -> Vec<Validity> {
    let body = |at: usize| {
        let rest = &bytes[at + PEM_START.len()..];
        let labels =
            ["CERTIFICATE-----", "TRUSTED CERTIFICATE-----", "X509 CRL-----", "PKCS7-----"];
        labels.iter().find_map(|label| rest.strip_prefix(label.as_bytes()))
    };
    let bodies = find_iter(bytes, PEM_START).filter_map(body);
    bodies.flat_map(|body| find_in_der(&decode_base64(body))).collect()
}

/// Decodes up to the next `-` or `=`. It skips what source code puts between the lines of a string.
fn decode_base64(text: &[u8]) -> Vec<u8> {
    let mut chars = Vec::new();
    let mut text = text.iter().take(BASE64_CHARS_MAX).take_while(|it| !b"-=".contains(it));
    while let Some(&char) = text.next() {
        match char {
            b'\\' => chars.extend(text.next().filter(|it| **it == b'/')),
            _ if char.is_ascii_alphanumeric() || b"+/".contains(&char) => chars.push(char),
            _ => {}
        }
    }
    STANDARD.decode(&chars[..chars.len() / 4 * 4]).unwrap_or_default()
}

fn find_in_der(bytes: &[u8]) -> Vec<Validity> {
    let mut found = Vec::new();
    for [tag, len] in TIME_HEADERS {
        let joints = find_iter(bytes, &[b'Z', tag, len]).collect::<Vec<_>>();
        found.extend(joints.into_iter().filter_map(|at| {
            let (before, after) = bytes.split_at(at + 1);
            let not_before = TIME_HEADERS.iter().find_map(|[_, len]| {
                parse_time(&before[before.len().checked_sub(2 + usize::from(*len))?..])
            })?;
            Some(Validity { not_before, not_after: parse_time(after)? })
        }));
    }
    found
}

/// Parses the DER value at the start of `bytes`. Years at which no run can start become the nearest.
fn parse_time(bytes: &[u8]) -> Option<u64> {
    let (header, rest) = bytes.split_first_chunk().filter(|(it, _)| TIME_HEADERS.contains(it))?;
    let digits = rest.get(..header[1].into())?.strip_suffix(b"Z")?;
    let (year, rest) = digits.split_at(digits.len() - 10);
    let year = match parse_number(year)? {
        full if year.len() == 4 => full,
        short @ 50.. => 1900 + short,
        short => 2000 + short,
    };
    let [month, day, hour, minute, second] =
        [0, 2, 4, 6, 8].map(|at| String::from_utf8_lossy(&rest[at..at + 2]));
    // Both limits are leap years, so February 29 stays a date.
    let year = year.clamp(1972, 2196);
    let text = format!("{year}-{month}-{day}T{hour}:{minute}:{second}Z");
    StartDate::parse(&text, "").ok().map(StartDate::unix_seconds)
}

fn parse_number(digits: &[u8]) -> Option<u64> {
    str::from_utf8(digits).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// It is assembled here, so that no file of the project has a certificate.
    fn der(not_before: &str, not_after: &str) -> Vec<u8> {
        let time = |text: &str| [&TIME_HEADERS[text.len() / 15][..], text.as_bytes()].concat();
        [vec![0x30; 90], time(not_before), time(not_after), vec![0x30; 200]].concat()
    }

    #[test]
    fn a_certificate_is_found_in_every_encoding() {
        let der = der("280229235959Z", "20500101000000Z");
        let base64 = STANDARD.encode(&der);
        let (first, rest) = base64.split_at(64);
        let pem = |newline: &str| {
            format!("-----BEGIN CERTIFICATE-----{newline}{first}{newline}{rest}{newline}-----END")
        };
        let texts = ["\n", "\r\n    ", "\\n", "\\n\"\n  \""].map(pem);
        let encoded = format!("tls.crt: {}\n", STANDARD.encode(&texts[0]));
        for bytes in texts.into_iter().chain([encoded]).map(String::into_bytes).chain([der]) {
            let expected = Validity { not_before: 1_835_481_599, not_after: 2_524_608_000 };
            assert_eq!(find(&bytes), [expected], "{}", bytes.escape_ascii());
        }
    }

    #[test]
    fn a_certificate_may_last_forever() {
        let found = find(&der("700101000000Z", "99991231235959Z"));
        assert!(found[0].not_before < 100_000_000 && found[0].not_after > 7_000_000_000);
    }

    #[test]
    fn a_keystore_of_java_has_its_time_of_creation() {
        let keystore = [KEYTOOL_ID_START, b"1835481599123"].concat();
        assert_eq!(find(&keystore)[0].not_before, 1_835_481_599);
    }

    proptest! {
        #[test]
        fn no_damage_panics(at in 80..130usize, byte: u8, end in 0..330usize, start in 0..110usize) {
            let mut bytes = der("280229235959Z", "20500101000000Z");
            bytes[at] = byte;
            bytes.truncate(end);
            find(bytes.get(start..).unwrap_or_default());
        }
    }
}
