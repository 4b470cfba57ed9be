//! HTML reports. Each is a single file that needs no server and no network. `HtmlPage` provides the
//! shared styles, keyboard shortcuts and tables. Content is [`Html`], which can be built from text
//! only by escaping it, so users' names, keys and values cannot inject markup.
//!
//! Chart data is embedded as JSON, and scripts insert it with `textContent`. Scripts and styles are
//! plain JavaScript and CSS files, which are inlined unchanged.

mod chart;
mod markup;
mod sheet;

pub(crate) use chart::charted;
pub use chart::{heat, plane};
pub use markup::{Html, preformatted};
pub(crate) use markup::{command, number, table, text};
pub use sheet::Tone;
pub(crate) use sheet::{Sheet, embedded};
