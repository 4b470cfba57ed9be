//! Charts for studies, shared by the terminal, SVG and HTML output.

pub mod axis;
pub mod heat;
pub mod scatter;
