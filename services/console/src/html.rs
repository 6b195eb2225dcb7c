//! The building blocks of pages. `maud` escapes all text, and `assets/console.css` styles the classes.

pub(crate) mod form;
pub(crate) mod layout;
mod menu;
pub(crate) mod table;
pub(crate) mod widgets;
