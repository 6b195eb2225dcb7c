//! The names that most pages use.

pub(crate) use maud::{Markup, html};

pub(crate) use crate::format;
pub(crate) use crate::html::table::{Column, Table};
pub(crate) use crate::html::widgets::Tone;
pub(crate) use crate::html::{form, widgets};
pub(crate) use crate::problem::{Outcome, Problem};
pub(crate) use crate::route::Route;
pub(crate) use crate::url::Url;
pub(crate) use crate::visit::Visit;
