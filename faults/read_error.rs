//! A share of the host's reads fails with an input/output error, whether or not the page cache
//! could serve them: a cable, a controller, a file system that shut itself down. Nothing is lost,
//! and the next read may succeed.
//!
//! A node that ends over such an error is excused: its supervisor starts it again. An effect is a
//! read that failed. Left out: sectors that fail for good (`sector_error`), short reads, errors of
//! opening and listing. Source: CORDS (Ganesan et al., FAST 2017).

use host::settings::Text;
use host::unit::{Ratio, show_ratio};
use seed::fault::{Fault, Trouble};

use crate::{of, troubled};

host::settings! {
    /// The parameters of `read_error`.
    pub struct Params {
        /// Only files whose names begin so; nothing means all of them.
        under: Text = "";
        /// The share of operations that fail.
        share: Ratio = "10%";
    }
}

pub const ABOUT: &str = "A share of the host's reads fails for `lasts`; nothing is lost.";

pub fn make(p: Params) -> impl Fault {
    let told = format!(", {} of reads{}", show_ratio(p.share), of(&p.under));
    troubled("read_error", told, &p.under, Trouble::ReadError(p.share))
}
