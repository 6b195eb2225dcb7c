//! The macros of `tracing`, with the targets that operators know. Filters and alerts name a target, so it stays the same
//! when its code moves.

#[doc(hidden)]
pub use tracing;

/// Modules, and the names that they and their submodules have in the log. The first match applies.
const RELEASED: &[(&str, &str)] = &[
    ("broker::console_users", "broker::monitoring::console_users"),
    ("coordination", "broker"),
    ("metrics", "broker::metrics"),
    ("mirrors::task", "broker::mirrors::copying"),
    ("mirrors", "broker::mirrors"),
    ("operations::maintenance::comparison::moves", "broker::maintenance::comparison"),
    ("operations::server", "broker::broker"),
    ("operations", "broker"),
    ("replica::lifecycle", "broker::clients::lifecycle"),
    ("replica", "broker"),
    ("zones", "broker"),
];

const TARGET_BYTES_MAX: usize = 96;

/// The target of a module. `tracing` needs it at compile time.
#[derive(Debug)]
pub struct LogTarget {
    bytes: [u8; TARGET_BYTES_MAX],
    length: usize,
}

impl LogTarget {
    pub const fn of(module: &str) -> LogTarget {
        let mut row = 0;
        while row < RELEASED.len() {
            let (parent, released) = RELEASED[row];
            if let Some((start, rest)) = module.split_at_checked(parent.len())
                && start.eq_ignore_ascii_case(parent)
                && matches!(rest.as_bytes(), [] | [b':', ..])
            {
                return LogTarget::join(released, rest);
            }
            row += 1;
        }
        LogTarget::join(module, "")
    }

    const fn join(start: &str, rest: &str) -> LogTarget {
        let mut bytes = [0; TARGET_BYTES_MAX];
        let length = start.len() + rest.len();
        let (first, second) = bytes.split_at_mut(length).0.split_at_mut(start.len());
        first.copy_from_slice(start.as_bytes());
        second.copy_from_slice(rest.as_bytes());
        LogTarget { bytes, length }
    }

    pub const fn as_str(&self) -> &str {
        match std::str::from_utf8(self.bytes.split_at(self.length).0) {
            Ok(text) => text,
            Err(_) => panic!("two strings were joined"),
        }
    }
}

#[doc(hidden)]
#[macro_export]
macro_rules! with_target {
    ($name:ident, $($argument:tt)+) => {{
        const TARGET: &str = $crate::LogTarget::of(module_path!()).as_str();
        $crate::tracing::$name!(target: TARGET, $($argument)+)
    }};
}

#[macro_export]
macro_rules! error {
    ($($argument:tt)+) => { $crate::with_target!(error, $($argument)+) };
}

#[macro_export]
macro_rules! warn {
    ($($argument:tt)+) => { $crate::with_target!(warn, $($argument)+) };
}

#[macro_export]
macro_rules! info {
    ($($argument:tt)+) => { $crate::with_target!(info, $($argument)+) };
}

#[macro_export]
macro_rules! debug {
    ($($argument:tt)+) => { $crate::with_target!(debug, $($argument)+) };
}

#[macro_export]
macro_rules! debug_span {
    ($($argument:tt)+) => { $crate::with_target!(debug_span, $($argument)+) };
}

#[cfg(test)]
mod tests {
    use super::LogTarget;

    #[test]
    fn a_module_keeps_its_released_target() {
        for (module, released) in [
            ("broker::handlers::fetch", "broker::handlers::fetch"),
            ("operations::server", "broker::broker"),
            ("operations::server::tasks", "broker::broker::tasks"),
            ("operations::servers", "broker::servers"),
        ] {
            assert_eq!(LogTarget::of(module).as_str(), released);
        }
    }
}
