//! A streaming, non-recursive parser for EDN (github.com/edn-format/edn). It takes one line at a
//! time and returns each operation when its map closes. A vector of a million operations is
//! therefore never held in memory, and a file can be read while it is being written. Forms may nest
//! 64 levels deep, and the input may contain 50 million forms.
//!
//! Each form becomes a `Datum`. Lists and vectors become lists, a set becomes a sorted list, and a
//! map becomes a sorted list of pairs, so collection types are not distinguished. Keywords,
//! symbols, characters and non-integer numbers keep their source text. Tags are ignored.

use util::{Invalid, invalid};

use crate::datum::Datum;

/// How deep forms may nest.
const MAX_NESTING_DEPTH: usize = 64;
/// The maximum number of forms in the input.
const MAX_INPUT_FORMS: u64 = 50_000_000;

/// A list, vector, map or set whose closing bracket has not been read yet.
struct OpenCollection {
    /// `(`, `[`, `{`, or `#` for a set.
    opening_delimiter: char,
    items: Vec<Datum>,
    /// The number of upcoming forms to discard because of `#_`.
    forms_to_discard: usize,
}

/// The parser state carried between lines.
#[derive(Default)]
pub(crate) struct EdnParser {
    open_collections: Vec<OpenCollection>,
    /// An unterminated string that continues on the next line.
    unterminated_string: Option<String>,
    pending_discards: usize,
    form_count: u64,
    /// Whether to parse a single form of any type. Otherwise maps are expected, bare or in a list.
    single_form_mode: bool,
    completed_forms: Vec<Datum>,
    /// Whether a list around all operations has ended.
    pub outer_list_closed: bool,
}

/// Parses a single EDN value.
///
/// # Errors
/// Returns a one-sentence message unless `text` contains exactly one value.
pub fn parse_value(text: &str) -> Result<Datum, Invalid> {
    match EdnParser::default().parse_first_form(text)? {
        (value, rest) if rest.trim().is_empty() => Ok(value),
        _ => Err("more than one value; put strings in double quotes".into()),
    }
}

impl EdnParser {
    /// Parses a line and returns the maps that end in it.
    pub(crate) fn feed_line(&mut self, line: &str) -> Result<Vec<Datum>, Invalid> {
        let mut rest = line;
        while !rest.is_empty() {
            rest = self.consume_token(rest)?;
        }
        Ok(std::mem::take(&mut self.completed_forms))
    }

    /// Parses the first form of a standalone text. Returns the form and the remaining text.
    pub(crate) fn parse_first_form<'a>(
        &mut self,
        mut rest: &'a str,
    ) -> Result<(Datum, &'a str), Invalid> {
        *self = EdnParser {
            form_count: self.form_count,
            single_form_mode: true,
            ..EdnParser::default()
        };
        while !rest.is_empty() {
            rest = self.consume_token(rest)?;
            if let Some(form) = self.completed_forms.pop() {
                return Ok((form, rest));
            }
        }
        Err("missing or unterminated value".into())
    }

    /// Whether every collection and string has been closed.
    pub(crate) fn is_complete(&self) -> bool {
        self.open_collections.is_empty() && self.unterminated_string.is_none()
    }

    fn consume_token<'a>(&mut self, rest: &'a str) -> Result<&'a str, Invalid> {
        if let Some(text) = self.unterminated_string.take() {
            return self.consume_string(text, rest);
        }
        let mut chars = rest.chars();
        let Some(first) = chars.next() else { return Ok(rest) };
        let after = chars.as_str();
        match (first, chars.next()) {
            (';', _) => return Ok(after.split_once('\n').map_or("", |(_, next)| next)),
            (c, _) if c == ',' || c.is_whitespace() => {}
            ('"', _) => return self.consume_string(String::new(), after),
            ('(' | '[' | '{', _) => self.open_collection(first)?,
            (')' | ']' | '}', _) => self.close_collection(first)?,
            ('#', Some('{')) => return self.open_collection('#').map(|()| chars.as_str()),
            ('#', Some('_')) => {
                *self
                    .open_collections
                    .last_mut()
                    .map_or(&mut self.pending_discards, |open| &mut open.forms_to_discard) += 1;
                return Ok(chars.as_str());
            }
            (_, second) => {
                // The character after a backslash is never a delimiter.
                let from = if first == '\\' { chars.as_str() } else { after };
                let ends = |c: char| c.is_whitespace() || ",;\"()[]{}".contains(c);
                let len = rest.len() - from.len() + from.find(ends).unwrap_or(from.len());
                if first != '#' || second == Some('#') {
                    self.push_form(parse_atom(&rest[..len]), false)?;
                }
                return Ok(&rest[len..]);
            }
        }
        Ok(after)
    }

    fn consume_string<'a>(&mut self, mut text: String, rest: &'a str) -> Result<&'a str, Invalid> {
        let mut chars = rest.chars();
        while let Some(c) = chars.next() {
            match c {
                '"' => return self.push_form(Datum::Text(text), false).map(|()| chars.as_str()),
                '\\' => match chars.next() {
                    Some('n') => text.push('\n'),
                    Some('t') => text.push('\t'),
                    Some('r') => text.push('\r'),
                    Some('b') => text.push('\u{8}'),
                    Some('f') => text.push('\u{c}'),
                    Some('u') => {
                        let digits: String = chars.by_ref().take(4).collect();
                        let code = u32::from_str_radix(&digits, 16);
                        let code = code.map_err(|_| "`\\u` must be followed by four hex digits")?;
                        // A lone surrogate is kept as its escape sequence.
                        match char::from_u32(code) {
                            Some(c) => text.push(c),
                            None => text.push_str(&format!("\\u{code:04x}")),
                        }
                    }
                    other => text.extend(other),
                },
                '\r' if chars.as_str().starts_with('\n') => {}
                c => text.push(c),
            }
        }
        self.unterminated_string = Some(text);
        Ok("")
    }

    fn open_collection(&mut self, by: char) -> Result<(), Invalid> {
        if self.open_collections.len() == MAX_NESTING_DEPTH {
            return Err(invalid!("nested more than {MAX_NESTING_DEPTH} levels deep"));
        }
        self.outer_list_closed = false;
        self.open_collections.push(OpenCollection {
            opening_delimiter: by,
            items: Vec::new(),
            forms_to_discard: 0,
        });
        Ok(())
    }

    fn close_collection(&mut self, with: char) -> Result<(), Invalid> {
        let fits = |open: &OpenCollection| {
            matches!((open.opening_delimiter, with), ('(', ')') | ('[', ']') | ('{' | '#', '}'))
        };
        let open = self.open_collections.pop().filter(fits);
        let OpenCollection { opening_delimiter: by, mut items, .. } =
            open.ok_or_else(|| invalid!("unmatched `{with}`"))?;
        if by == '{' {
            if items.len() % 2 == 1 {
                return Err("a map has a key without a value".into());
            }
            let mut flat = items.into_iter();
            let pair = || Some(Datum::List(vec![flat.next()?, flat.next()?]));
            items = std::iter::from_fn(pair).collect();
        }
        if with == '}' {
            items.sort();
        } else if self.open_collections.is_empty()
            && !self.single_form_mode
            && self.pending_discards == 0
        {
            self.outer_list_closed = true;
            return Ok(());
        }
        items.shrink_to_fit();
        self.push_form(Datum::List(items), by == '{')
    }

    fn push_form(&mut self, form: Datum, map: bool) -> Result<(), Invalid> {
        self.form_count += 1;
        if self.form_count > MAX_INPUT_FORMS {
            return Err(invalid!("more than {MAX_INPUT_FORMS} values"));
        }
        let listed = matches!(
            self.open_collections[..],
            [OpenCollection { opening_delimiter: '(' | '[', .. }]
        ) && self.pending_discards == 0;
        match self.open_collections.last_mut() {
            Some(open) if open.forms_to_discard > 0 => open.forms_to_discard -= 1,
            Some(open) if self.single_form_mode || !listed => open.items.push(form),
            None if self.pending_discards > 0 => self.pending_discards -= 1,
            _ if self.single_form_mode || map => self.completed_forms.push(form),
            _ => {
                return Err(invalid!(
                    "expected an operation map, found {}",
                    abbreviated_edn(&form)
                ));
            }
        }
        Ok(())
    }
}

fn parse_atom(word: &str) -> Datum {
    match word {
        "nil" => Datum::Absent,
        "true" | "false" => Datum::Bool(word == "true"),
        _ => match word.strip_suffix('N').unwrap_or(word).parse() {
            Ok(n) => Datum::Int(n),
            Err(_) => Datum::Other(word.to_string()),
        },
    }
}

/// Returns the text of a keyword (without its colon), symbol or string.
pub(crate) fn symbol_text(form: &Datum) -> Option<&str> {
    match form {
        Datum::Other(word) => Some(word.strip_prefix(':').unwrap_or(word)),
        Datum::Text(word) => Some(word),
        _ => None,
    }
}

/// Returns the items of a collection, or an empty slice for any other form.
pub(crate) fn collection_items(form: &Datum) -> &[Datum] {
    if let Datum::List(items) = form { items } else { &[] }
}

/// Both items of a pair.
pub(crate) fn as_pair(form: &Datum) -> Option<(&Datum, &Datum)> {
    if let [a, b] = collection_items(form) { Some((a, b)) } else { None }
}

/// Formats a form as EDN.
pub(crate) fn to_edn(form: &Datum) -> String {
    match form {
        Datum::Absent => "nil".to_string(),
        Datum::List(items) => {
            format!("[{}]", items.iter().map(to_edn).collect::<Vec<_>>().join(" "))
        }
        other => other.to_string(),
    }
}

/// A value as reports show it: at most 48 characters of EDN, with control characters escaped. A
/// long list is shortened to its last items.
pub fn abbreviated_edn(form: &Datum) -> String {
    let all = collection_items(form);
    let text = match all.len().checked_sub(6) {
        Some(hidden @ 2..) => {
            format!("[.. {}", &to_edn(&Datum::List(all[hidden..].to_vec()))[1..])
        }
        _ => to_edn(form),
    };
    super::picture::escape_and_truncate(&text, 48)
}
