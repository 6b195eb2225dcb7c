//! Chooses one of the files that a node or the bucket has, and harms it. No list of file names is needed.
#![allow(clippy::unwrap_used)] // The disk has no faults meanwhile.

use std::collections::BTreeMap;
use std::path::Path;

use host::Fs;

use crate::random::Random;

/// Contents by path.
pub type Files = BTreeMap<String, Vec<u8>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    FlippedBit,
    Shortened,
    Deleted,
    OlderVersion,
}

#[derive(Clone)]
pub struct Harm {
    pub path: String,
    pub kind: Kind,
    /// None deletes the file.
    pub content: Option<Vec<u8>>,
}

pub fn read_files(fs: &Fs, dir: &Path) -> Files {
    let mut files = Files::new();
    for path in fs.list(dir).unwrap().into_iter().map(|name| dir.join(name)) {
        if fs.is_dir(&path) {
            files.extend(read_files(fs, &path));
        } else if let Ok(content) = fs.read_to_end(&path) {
            files.insert(path.to_str().unwrap().to_owned(), content);
        }
    }
    files
}

/// The extension of a file, or its name if it has none.
pub fn file_type(path: &str) -> &str {
    path.rsplit(['/', '.']).next().unwrap()
}

/// The ends of the batches in a segment. Other files yield few positions or none.
fn batch_ends(content: &[u8]) -> Vec<usize> {
    let sizes =
        protocol::batch::batches(content.to_vec().into()).map_while(Result::ok).map(|b| b.size_bytes());
    sizes.scan(0, |end, size| Some(std::mem::replace(end, *end + size))).collect()
}

impl Harm {
    /// Each type of file is equally likely, except that segments get a third of the cases. `FILE_TYPE` selects one.
    pub fn choose(random: &mut Random, files: &Files, older: &Files) -> Harm {
        let mut by_type = BTreeMap::<&str, Vec<&String>>::new();
        files.keys().for_each(|path| by_type.entry(file_type(path)).or_default().push(path));
        if let Some(selected) =
            std::env::var("FILE_TYPE").ok().filter(|name| by_type.contains_key(name.as_str()))
        {
            by_type.retain(|name, _| *name == selected);
        }
        let segments = by_type.get("log").cloned().filter(|_| random.once_in(3));
        let of_type = segments.unwrap_or_else(|| random.one_of(&by_type.into_values().collect::<Vec<_>>()));
        let path = random.one_of(&of_type).clone();
        let mut content = files[&path].clone();
        let older = older.get(&path).filter(|older| **older != content);
        let mut kinds = vec![Kind::Deleted];
        kinds.extend(
            [Kind::FlippedBit, Kind::FlippedBit, Kind::Shortened].iter().filter(|_| !content.is_empty()),
        );
        kinds.extend(older.map(|_| Kind::OlderVersion));
        let kind = random.one_of(&kinds);
        match kind {
            Kind::FlippedBit => {
                // Readers rely most on the last entry of a file.
                let last_bytes = random.one_of(&[content.len(), content.len().min(4)]);
                let at = content.len() - 1 - random.below(last_bytes);
                content[at] ^= 1 << random.below(8);
            }
            Kind::Shortened => {
                let mut lengths = batch_ends(&content);
                lengths.extend([0, random.below(content.len()), random.below(content.len())]);
                content.truncate(random.one_of(&lengths));
            }
            Kind::OlderVersion => content.clone_from(older.unwrap()),
            Kind::Deleted => {}
        }
        Harm { path, kind, content: (kind != Kind::Deleted).then_some(content) }
    }

    pub fn apply(&self, fs: &Fs) {
        let path = Path::new(&self.path);
        match &self.content {
            Some(content) => fs.atomic_write(path, content).unwrap(),
            None => fs.remove_file(path).and_then(|()| fs.sync_dir(path.parent().unwrap())).unwrap(),
        }
    }
}

/// Removes all that a start checks the files with, as if release 0.2 had written them.
pub fn remove_evidence(fs: &Fs, dir: &Path) {
    let files = read_files(fs, dir);
    for (path, content) in &files {
        let text = String::from_utf8_lossy(content);
        let is_orphan = path.ends_with("index") && !fs.exists(&Path::new(path).with_extension("log"));
        let content = if is_orphan || ["txncrc", "aborts", "timeindex"].contains(&file_type(path)) {
            None
        } else if let Some((entries, _)) = text.split_once("#crc32c") {
            let entries: Vec<&str> = entries.split_inclusive('\n').skip(2).collect();
            Some(format!("0\n{}\n{}", entries.len(), entries.concat()).into_bytes())
        } else if let Some((fields, _)) = text.split_once(",\"inventory\"") {
            Some(format!("{fields}}}").into_bytes())
        } else {
            continue;
        };
        Harm { path: path.clone(), kind: Kind::Deleted, content }.apply(fs);
    }
}
