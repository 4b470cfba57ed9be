//! Combines compose files into one tree, with `include` and `extends` resolved.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;

use crate::diagnostics::Diagnostics;
use crate::discover::{ProjectInputs, directory_of};
use crate::error::{Error, Result, suggest};
use crate::interpolate::interpolate_tree;
use crate::limits::MAX_DEPTH;
use crate::merge::{apply_tags, merge};
use crate::node::{Mapping, Node, SourceFile, Value};
use crate::normalize::normalize;
use crate::{dotenv, keys, yaml};

pub(crate) fn load(inputs: &ProjectInputs, diagnostics: &mut Diagnostics) -> Result<Node> {
    FileLoader { diagnostics, chain: Vec::new() }.project(inputs)
}

/// The files that `extends` has read on behalf of one document.
type BaseFiles = BTreeMap<PathBuf, Rc<Node>>;

struct FileLoader<'a> {
    diagnostics: &'a mut Diagnostics,
    /// The included files and extended services that are being resolved.
    chain: Vec<String>,
}

impl FileLoader<'_> {
    fn project(&mut self, inputs: &ProjectInputs) -> Result<Node> {
        let mut layers = Vec::new();
        for file in inputs.sources() {
            for mut document in self.documents(&file)? {
                for entry in document.items_of("include") {
                    layers.push(self.include(entry, inputs)?);
                }
                let mut services = Mapping::new();
                let mut base_files = BaseFiles::new();
                for (name, service) in document.entries_of("services") {
                    services
                        .insert(name.clone(), self.extend(service, &document, &mut base_files)?);
                }
                if let Some(node) = document.get_mut("services") {
                    node.value = Value::Map(services);
                }
                layers.push(document);
            }
        }
        merge_all(layers)
            .ok_or_else(|| Error(format!("{} is empty; add `services`", inputs.files[0].display())))
    }

    fn documents(&mut self, file: &Rc<SourceFile>) -> Result<Vec<Node>> {
        let mut documents = yaml::parse(file, &mut self.diagnostics.budget)?;
        documents.retain(|document| !document.is_empty());
        for document in &mut documents {
            interpolate_tree(document, self.diagnostics)?;
            self.diagnostics.check()?;
            normalize(document, self.diagnostics)?;
        }
        Ok(documents)
    }

    /// Loads an entry of `include` as a project with its own directory and `.env`.
    fn include(&mut self, entry: &Node, parent: &ProjectInputs) -> Result<Node> {
        let paths = |nodes: &[Node]| nodes.iter().map(Node::path).collect::<Result<Vec<_>>>();
        let files = match entry.value {
            Value::Scalar(_) => vec![entry.path()?],
            _ => {
                keys::INCLUDE.check(entry, self.diagnostics);
                paths(entry.items_of("path"))?
            }
        };
        let first = files.first().ok_or_else(|| entry.error("`path` is missing; add it"))?;
        if let Some(missing) = files.iter().find(|file| !file.is_file()) {
            return Err(
                entry.error(format!("{} is not a file; give a local path", missing.display()))
            );
        }
        let directory =
            entry.field("project_directory", Node::path)?.unwrap_or(directory_of(first)?);
        let mut env_files = paths(entry.items_of("env_file"))?;
        if env_files.is_empty() {
            env_files.extend(dotenv::default_file(&directory));
        }
        let variables = dotenv::with_defaults(&parent.variables, &env_files, self.diagnostics)?;
        let copied_bytes = variables.iter().map(|(name, value)| name.len() + value.len()).sum();
        self.diagnostics.budget.charge(copied_bytes).map_err(|cause| entry.error(cause))?;

        self.enter(first.display().to_string(), entry)?;
        let inputs = ProjectInputs {
            name: parent.name.clone(),
            files,
            directory,
            variables: variables.into(),
        };
        let included = self.project(&inputs)?;
        self.chain.pop();
        Ok(included)
    }

    /// Returns a service of `document`, merged over the service that it extends.
    fn extend(
        &mut self,
        service: &Node,
        document: &Node,
        base_files: &mut BaseFiles,
    ) -> Result<Node> {
        self.diagnostics
            .budget
            .charge(service.size_bytes())
            .map_err(|cause| service.error(cause))?;
        let mut service = service.clone();
        let Some(extends) = service.remove("extends").filter(|it| !it.is_empty()) else {
            return Ok(service);
        };
        keys::EXTENDS.check(&extends, self.diagnostics);
        let name = extends.require("service")?.text()?;
        let other_file = extends.field("file", |file| self.base_file(file, base_files))?;
        let document = other_file.as_deref().unwrap_or(document);
        let label = format!("`{name}` in {}", document.file.path.display());
        let base = document.get("services").and_then(|it| it.get(name)).ok_or_else(|| {
            let names = document.entries_of("services").map(|(name, _)| name.as_str());
            extends.error(format!(
                "there is no service {label}; {}",
                suggest(name, names, "define it")
            ))
        })?;

        self.enter(label, &extends)?;
        let mut base = self.extend(base, document, base_files)?;
        self.chain.pop();
        apply_tags(&mut base);
        merge(&mut base, service.clone());
        Ok(Node { value: base.value, ..service })
    }

    fn base_file(&mut self, file: &Node, base_files: &mut BaseFiles) -> Result<Rc<Node>> {
        let path = file.path()?;
        if let Some(document) = base_files.get(&path) {
            return Ok(document.clone());
        }
        let source = SourceFile {
            path: path.clone(),
            directory: directory_of(&path)?,
            variables: file.file.variables.clone(),
        };
        let documents = self.documents(&source.into()).map_err(|error| file.error(error))?;
        // The tags stay, because a service of this file may extend another one.
        let mut document = file.with(Value::Null);
        documents.into_iter().for_each(|layer| merge(&mut document, layer));
        Ok(base_files.entry(path).or_insert(document.into()).clone())
    }

    fn enter(&mut self, label: String, reference: &Node) -> Result<()> {
        if self.chain.contains(&label) {
            return Err(
                reference.error(format!("remove the cycle {} -> {label}", self.chain.join(" -> ")))
            );
        }
        if self.chain.len() >= MAX_DEPTH {
            return Err(reference.error(format!("nested over {MAX_DEPTH} levels deep; flatten it")));
        }
        self.chain.push(label);
        Ok(())
    }
}

fn merge_all(layers: Vec<Node>) -> Option<Node> {
    let mut merged = layers.first()?.with(Value::Null);
    for layer in layers {
        merge(&mut merged, layer);
    }
    apply_tags(&mut merged);
    Some(merged)
}
