//! This crate has no code. Its manifest makes every crate of the workspace use the same build of each library.
