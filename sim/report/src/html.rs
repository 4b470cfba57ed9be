//! HTML reports. Each is a single file that needs no server and no network. `HtmlPage` provides the
//! shared styles, keyboard shortcuts and tables. Content is [`Html`], which can be built from text
//! only by escaping it, so users' names, keys and values cannot inject markup.
//!
//! Chart data is embedded as JSON, and scripts insert it with `textContent`. Scripts and styles are
//! plain JavaScript and CSS files, which are inlined unchanged.

mod chart;
mod line_chart;
mod markup;
mod page;

pub use chart::render_heat_map;
pub(crate) use chart::render_scatter_plot;
pub(crate) use chart::with_chart_assets;
pub use line_chart::{LineChart, LinePanel};
pub use markup::{Html, preformatted};
pub(crate) use markup::{copyable_command, escaped_text, sortable_number, sortable_table};
pub use page::VerdictSeverity;
pub(crate) use page::{HtmlPage, script_safe_json};
