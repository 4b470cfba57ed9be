//! Finds the certificates in an image, for the date of a run.

use std::path::Path;

use host::settings::Text;
use programs::{Image, ImageSettings, NodeKind};
use runner::start_date::certificates::{self, Validity};
use runner::start_date::search::{
    FOREIGN_NAMES, cached, has_hint, in_file, in_small_file, words_of,
};

/// Also searches the files that the image's command or `words` name.
pub fn find(reference: &str, directory: &Path, words: &[String]) -> Vec<Validity> {
    let settings = ImageSettings { image: Text(reference.into()), ..ImageSettings::default() };
    let Ok(image) = settings.open_image(directory) else { return Vec::new() };
    let mut found = cached(image.id.clone(), || Some(by_path(&image)));
    let config = &image.config;
    let own = config.entrypoint.iter().chain(&config.cmd).chain(&config.env);
    found.extend(config.env.iter().flat_map(|it| certificates::find(it.as_bytes())));
    for word in own.flat_map(|it| words_of(it)).chain(words.iter().cloned()) {
        for start in [&config.working_dir, "usr/local/bin"] {
            let id = image.resolve(&Path::new("/").join(start).join(&word));
            if let Some(NodeKind::File { contents, .. }) = id.map(|id| &image.node(id).kind) {
                found.extend(in_file(contents));
            }
        }
    }
    found
}

fn by_path(image: &Image) -> Vec<Validity> {
    let mut found = Vec::new();
    let mut nodes = vec![(Image::ROOT, false)];
    while let Some((id, is_likely)) = nodes.pop() {
        match &image.node(id).kind {
            NodeKind::Directory(entries) => {
                nodes.extend(entries.iter().filter_map(|(name, id)| {
                    let name = name.to_str().filter(|it| !FOREIGN_NAMES.contains(it))?;
                    Some((*id, is_likely || has_hint(name)))
                }))
            }
            NodeKind::File { contents, .. } if is_likely => found.extend(in_small_file(contents)),
            _ => {}
        }
    }
    found
}
