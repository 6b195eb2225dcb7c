//! An error inside a value. It collects the path of its field on the way out, so that success costs nothing.

use crate::RowError;

/// The path and the reason. The box keeps results small.
#[derive(Debug)]
pub struct Fault(Box<(String, String)>);

/// Shortens a name from a record and escapes its control characters.
pub(crate) fn shown(name: &str) -> String {
    let start = &name[..name.floor_char_boundary(80)];
    format!("{}{}", start.escape_debug(), if start.len() < name.len() { "..." } else { "" })
}

impl Fault {
    #[cold]
    pub fn new(reason: impl Into<String>) -> Fault {
        Fault(Box::new((String::new(), reason.into())))
    }

    #[cold]
    pub fn in_field(mut self, name: &str) -> Fault {
        self.0.0.insert_str(0, &format!(".{}", shown(name)));
        self
    }

    #[cold]
    pub(crate) fn in_item(mut self, index: usize) -> Fault {
        self.0.0.insert_str(0, &format!("[{index}]"));
        self
    }
}

impl From<Fault> for RowError {
    fn from(fault: Fault) -> RowError {
        let (path, reason) = *fault.0;
        match path.strip_prefix('.').unwrap_or(&path) {
            "" => RowError(reason),
            path => RowError(format!("field {path}: {reason}")),
        }
    }
}
