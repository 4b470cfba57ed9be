//! Charts for studies and `tune`, shared by the terminal, SVG and HTML output.

pub mod axis;
pub mod heat;
pub mod lines;
pub mod scatter;
