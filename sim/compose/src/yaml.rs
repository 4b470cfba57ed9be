//! Builds trees from YAML events, and expands aliases and merge keys.

use std::collections::BTreeMap;
use std::rc::Rc;

use granit_parser::{Event, Parser, ScalarStyle, StrInput};

use crate::error::Result;
use crate::limits::{Budget, MAX_DEPTH, MAX_KEY_BYTES};
use crate::node::{Mapping, MergeTag, Node, SourceFile, Value};
use crate::scalar;

/// Parses the documents of a file.
pub(crate) fn parse(file: &Rc<SourceFile>, budget: &mut Budget) -> Result<Vec<Node>> {
    let text = budget.read(&file.path)?;
    let parser = Parser::new_from_str(&text);
    TreeBuilder { parser, file, budget, anchors: BTreeMap::new() }.nodes(0)
}

struct TreeBuilder<'a> {
    parser: Parser<'a, StrInput<'a>>,
    file: &'a Rc<SourceFile>,
    budget: &'a mut Budget,
    anchors: BTreeMap<usize, Node>,
}

impl TreeBuilder<'_> {
    /// Reads nodes up to the end of the enclosing collection or stream.
    fn nodes(&mut self, depth: usize) -> Result<Vec<Node>> {
        let mut nodes = Vec::new();
        while let Some(event) = self.parser.next_event() {
            let (event, span) = event.map_err(|error| {
                Node::new(Value::Null, self.file, error.marker().line())
                    .error(format!("invalid YAML: {}", error.info()))
            })?;
            let mut node = Node::new(Value::Null, self.file, span.start.line());
            check_depth(&node, depth)?;
            let (value, anchor, tag) = match event {
                Event::Scalar {
                    value: text,
                    style: ScalarStyle::Plain { .. },
                    anchor_id: anchor,
                    tag,
                    ..
                } if tag.as_ref().is_none_or(|tag| tag.suffix() != "str") => {
                    let value = scalar::resolve_plain(&text);
                    node.is_number =
                        matches!(&value, Value::Scalar(it) if it.parse::<u64>().is_ok());
                    (value, anchor, tag)
                }
                Event::Scalar { value: text, anchor_id: anchor, tag, .. } => {
                    (Value::Scalar(text.into()), anchor, tag)
                }
                Event::SequenceStart { anchor_id: anchor, tag, .. } => {
                    (Value::List(self.nodes(depth + 1)?), anchor, tag)
                }
                Event::MappingStart { anchor_id: anchor, tag, .. } => {
                    (mapping(self.nodes(depth + 1)?)?, anchor, tag)
                }
                Event::Alias { anchor_id: anchor, .. } => {
                    nodes.push(self.expand_alias(anchor, &node, depth)?);
                    continue;
                }
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } | Event::StreamEnd { .. } => {
                    break;
                }
                _ => continue,
            };
            node.value = value;
            node.tag = match tag.as_ref().map(|tag| tag.suffix()) {
                Some("reset") => Some(MergeTag::Reset),
                Some("override") => Some(MergeTag::Override),
                None
                | Some("str" | "int" | "float" | "bool" | "null" | "seq" | "map" | "merge") => None,
                Some(other) => {
                    return Err(node.error(format!(
                        "unknown tag `!{other}`; use `!reset`, `!override` or quotes"
                    )));
                }
            };
            let mut bytes = size_of::<Node>();
            if anchor != 0 {
                bytes += node.size_bytes();
                self.anchors.insert(anchor, node.clone());
            }
            self.budget.charge(bytes).map_err(|cause| node.error(cause))?;
            nodes.push(node);
        }
        Ok(nodes)
    }

    fn expand_alias(&mut self, anchor: usize, alias: &Node, depth: usize) -> Result<Node> {
        let target = self.anchors.get(&anchor);
        let target = target
            .ok_or_else(|| alias.error("the alias has no complete anchor before it; move it"))?;
        check_depth(alias, depth + target.height())?;
        self.budget.charge(target.size_bytes()).map_err(|cause| alias.error(cause))?;
        Ok(target.clone())
    }
}

fn check_depth(node: &Node, depth: usize) -> Result<()> {
    if depth > MAX_DEPTH {
        return Err(node.error(format!("nested over {MAX_DEPTH} levels deep; flatten it")));
    }
    Ok(())
}

/// Builds a mapping from alternating keys and values.
fn mapping(nodes: Vec<Node>) -> Result<Value> {
    let mut map = Mapping::new();
    let mut nodes = nodes.into_iter();
    while let (Some(key), Some(value)) = (nodes.next(), nodes.next()) {
        let name = key.text()?;
        if name.len() > MAX_KEY_BYTES {
            return Err(key.error(format!("the key is over {MAX_KEY_BYTES} bytes; shorten it")));
        }
        if map.insert(name.to_owned(), Node { line: key.line, ..value }).is_some() {
            return Err(key.error(format!("the key `{name}` appears twice; remove one")));
        }
    }
    // Explicit keys win over merged ones, and earlier merged mappings over later ones.
    for merged in map.shift_remove("<<").iter().flat_map(Node::items) {
        for (key, value) in merged.map()? {
            map.entry(key.clone()).or_insert_with(|| value.clone());
        }
    }
    Ok(Value::Map(map))
}
