//! A violation of one of a check's several rules.

/// The rule that was broken, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokenRule {
    /// See `violation_code!`.
    pub code: &'static str,
    pub text: String,
}

impl BrokenRule {
    /// Stores the code in `broken_rule`, and returns the text.
    pub fn record(self, broken_rule: &mut &'static str) -> String {
        *broken_rule = self.code;
        self.text
    }

    /// Like `record`, for a text that says what `host` did.
    pub fn blame(
        self,
        view: &seed::check::CheckView<'_>,
        host: usize,
        broken_rule: &mut &'static str,
    ) -> seed::check::Finding {
        let text = format!("{} {}", view.host_name(host), self.record(broken_rule));
        seed::check::Finding::on_host(host, text)
    }
}
