//! The end of a run's report: its cost, its origin and the next commands.

use host::human::format_seconds;
use runner::origin::RunProvenance;
use seed::outcome::exit;
use seed::run::{POLL_OVERHEAD_MAX_PPM, POLL_OVERHEAD_WARN_PPM};
use util::shell::shell_quote;

use super::{DigestVisibility, MetricFilter, RunReport, format_ppm_as_percent};
use crate::text::format_thousands;

impl RunReport<'_> {
    pub(super) fn render_footer(&self) -> String {
        let o = self.outcome;
        let mut text = String::new();
        let sometimes: Vec<String> =
            o.sometimes.iter().map(|(name, count)| format!("{name} {count}")).collect();
        let is_brief = o.class.is_some() && !self.with_trace;
        if !sometimes.is_empty() && !is_brief && self.metric_filter != MetricFilter::OneScreen {
            // The names of a program's assertions are sentences.
            let separator =
                if sometimes.iter().any(|it| it.contains('"')) { "\n             " } else { ", " };
            text.push_str(&format!("  sometimes  {}\n", sometimes.join(separator)));
        }
        // A failure's report has that command in its opening.
        let rerun = if o.class.is_some() { String::new() } else { self.render_rerun_command() };
        if self.test_command.is_some() {
            return text + &rerun;
        }
        let digest = &o.digest[..12.min(o.digest.len())];
        let is_stored = self.digest_visibility == DigestVisibility::Masked;
        if !is_brief && !is_stored {
            text.push_str(&format!(
                "  cost       {} virtual time, {} events, {} polls ({} of virtual time); digest \
             {digest}\n",
                format_seconds(o.virtual_ns),
                format_thousands(o.events),
                format_thousands(o.polls),
                format_ppm_as_percent(o.poll_tax_ppm),
            ));
        }
        if !is_brief {
            text.push_str(&self.poll_overhead_warning());
        }
        if o.exit_code() != exit::OK && !is_stored {
            let digest = if is_brief { format!("; digest {digest}") } else { String::new() };
            text.push_str(&format!(
                "  origin     {}{digest}\n",
                RunProvenance::current(self.scenario)
            ));
        }
        text + &rerun + &self.render_next_commands()
    }

    pub(super) fn render_rerun_command(&self) -> String {
        let level = if self.outcome.class.is_some() && !self.with_trace { "short" } else { "full" };
        let command = self.test_command.map_or_else(
            || format!("{} --trace {level}", self.subcommand_line("run")),
            String::from,
        );
        format!("  rerun      {command}\n")
    }

    /// Returns the command line that applies the subcommand `verb` to this run.
    pub(crate) fn subcommand_line(&self, verb: &str) -> String {
        let program = self.registry.launch_command();
        let scenario = shell_quote(self.scenario_arg);
        format!("{program} {verb} {scenario} --seed {}{}", self.outcome.seed, self.override_args)
    }

    fn render_next_commands(&self) -> String {
        let command = |label: &str, verb: &str, flags: &str| {
            format!("  {label:<11}{}{flags}\n", self.subcommand_line(verb))
        };
        let mut text = String::new();
        if self.outcome.class.is_some() {
            text += &command("shrink", "shrink", "");
        } else if self.metric_filter == MetricFilter::OneScreen && self.breakdown.is_none() {
            text += &command("why", "run", " --why");
        }
        if let Some(crash) = self.decisive_crash() {
            text += &command("debug", "run", &format!(" --gdb {}", crash.host));
        }
        text
    }

    fn poll_overhead_warning(&self) -> String {
        let overhead = format_ppm_as_percent(self.outcome.poll_tax_ppm);
        let line = match self.outcome.poll_tax_ppm {
            ppm if ppm > POLL_OVERHEAD_MAX_PPM => self.colour_mode.bad(&format!(
                "polls took {overhead} of virtual time: the measured times are not valid"
            )),
            ppm if ppm > POLL_OVERHEAD_WARN_PPM => self.colour_mode.warn(&format!(
                "polls took {overhead} of virtual time: the measured times are inflated"
            )),
            _ => return String::new(),
        };
        format!("  warning    {line}\n")
    }
}
