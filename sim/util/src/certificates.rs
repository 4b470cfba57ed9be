//! Explains a certificate that is rejected because of the simulated date.

/// What OpenSSL, GnuTLS, rustls, Go and Java say about a certificate's period of validity, and what
/// OpenSSL's clients say if they leave out the reason.
const COMPLAINTS: [&str; 7] = [
    "not yet valid",
    "notyetvalid",
    "not valid yet",
    "notvalidyet",
    "not yet activated",
    "expired",
    "verify failed",
];

/// Whether `text` may be an error about the dates of a certificate.
pub fn rejects_certificate(text: &str) -> bool {
    // Each line that a program prints comes here, so the first test does not allocate.
    (text.contains("ertificate") || text.contains("ERTIFICATE") || text.contains("NotValidYet"))
        && {
            let text = text.to_lowercase();
            COMPLAINTS.iter().any(|complaint| text.contains(complaint))
        }
}

/// The hint for such an error on a host whose clock shows this date.
pub fn certificate_hint((year, month, day): (u64, u64, u64)) -> String {
    format!(
        "a certificate was rejected, and the simulated date is {year}-{month:02}-{day:02}. If the \
         certificate is not valid then, put a copy in PEM into the project, or set the scenario's key `date`, as with `--set \
         date=YYYY-MM-DD` or `Sim::set(\"date\", \"YYYY-MM-DD\")`"
    )
}
