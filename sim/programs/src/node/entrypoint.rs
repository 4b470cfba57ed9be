//! How the server of a host with an image starts and stops.

use std::time::Duration;

use host::settings::Text;
use images::ImageConfig;
use util::{Invalid, invalid};

use crate::abi::Signal;
use crate::boot::Shutdown;

host::settings! {
    /// The first process of a host.
    pub struct EntrypointSettings {
        /// Replaces the image's entrypoint and its default command; `''` removes them. `run` has the
        /// entrypoint's arguments.
        entrypoint: Text = "";
        /// Whether an image's program is pid 1, which ignores signals that it does not handle. `off`
        /// is like `docker run --init`.
        pid_1: bool = "on";
        /// Whether a read of stdin blocks, instead of returning the end of the file.
        stdin_open: bool = "off";
        /// The signal that stops the program, instead of the image's or SIGTERM.
        stop_signal: Text = "";
        /// The time from that signal to SIGKILL.
        stop_grace_period: Duration = "10s", "0ns..1h";
    }
}

impl EntrypointSettings {
    /// Joins the entrypoint and the command `run`, as `docker run` does. `split` splits a line.
    pub fn command(
        &self,
        image: &ImageConfig,
        run: &str,
        split: impl Fn(&str) -> Option<Vec<String>>,
    ) -> Result<Vec<String>, Invalid> {
        let words = |line: &str, default: &[String]| match split(line) {
            None => Err(invalid!("unclosed quotation mark in `{line}`")),
            Some(words) if words.is_empty() => Ok(default.to_vec()),
            Some(words) if words == [""] => Ok(Vec::new()),
            Some(words) => Ok(words),
        };
        let default_command = if self.entrypoint.0.is_empty() { &image.cmd[..] } else { &[] };
        Ok([words(&self.entrypoint.0, &image.entrypoint)?, words(run, default_command)?].concat())
    }

    pub fn shutdown(&self, image: Option<&ImageConfig>) -> Result<Shutdown, Invalid> {
        let own = Some(&self.stop_signal.0).filter(|name| !name.is_empty());
        let signal = match own.or_else(|| image?.stop_signal.as_ref()) {
            Some(name) => {
                parse_signal(name).ok_or(format!("stop_signal: unknown signal `{name}`"))?
            }
            None => Signal::SIGTERM,
        };
        Ok(Shutdown { signal, grace: self.stop_grace_period })
    }
}

/// Accepts `SIGINT`, `INT`, `2` and `SIGRTMIN+3`.
fn parse_signal(text: &str) -> Option<Signal> {
    const RTMIN: i32 = 34;
    let text = text.to_uppercase();
    let name = text.strip_prefix("SIG").unwrap_or(&text);
    (1..=64).map(Signal).find(|signal| {
        signal.to_string().strip_prefix("SIG") == Some(name)
            || name.parse() == Ok(signal.0)
            || name == format!("RTMIN+{}", signal.0 - RTMIN)
    })
}
