//! Recognises a server's reports of corrupt data.

/// Whether a server's error message says that its data is corrupt. One that is only checking
/// its data, or that asks the client to try again, does not.
pub fn reports_corruption(error: &str) -> bool {
    let error = error.to_lowercase();
    let has_any = |words: &[&str]| words.iter().any(|word| error.contains(word));
    let has_bad_checksum = has_any(&["checksum"])
        && has_any(&["mismatch", "not match", "invalid", "bad ", "wrong", "incorrect", "failed"]);
    (has_bad_checksum || has_any(&["corrupt", "image is malformed"]))
        && !has_any(&["loading", "tryagain", "try again", "checking", "verifying"])
}

#[test]
fn only_errors_about_damaged_data_report_corruption() {
    for error in ["ERR MDB_CORRUPTED: Located page was wrong type", "block checksum mismatch"] {
        assert!(reports_corruption(error), "{error}");
    }
    for error in ["LOADING verifying checksums", "checking for corruption", "no checksum given"] {
        assert!(!reports_corruption(error), "{error}");
    }
}
