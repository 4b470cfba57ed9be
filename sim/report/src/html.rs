//! Pages to look at: one file each, without a server and without a network. Every page is a `Sheet`, which
//! brings the look, the keys and the tables that all of them share; what is on it is [`Html`], which can be
//! made of text only by escaping it, so users' names, keys and values stay text.
//!
//! What a picture is drawn from goes into the page as JSON, and from there by `textContent`. Scripts and
//! styles are files of their own beside this one, plain JavaScript and CSS, and are copied in as they are.

mod chart;
mod markup;
mod sheet;

pub(crate) use chart::charted;
pub use chart::{heat, plane};
pub use markup::{Html, preformatted};
pub(crate) use markup::{command, number, table, text};
pub use sheet::Tone;
pub(crate) use sheet::{Sheet, embedded};
