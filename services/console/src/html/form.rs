//! Forms and their labelled fields. They work without scripts.

use std::fmt::Display;

use maud::Render;

use crate::prelude::*;

/// A form that changes something.
pub(crate) fn post(url: Url, fields: Markup) -> Markup {
    html! { form.stack method="post" action=(url) { (fields) } }
}

/// A form that selects what a page shows. Browsers drop the query of its target, so hidden fields carry it.
pub(crate) fn get(url: Url, fields: Markup) -> Markup {
    html! {
        form.stack method="get" action=(url.path) {
            (fields)
            @for (name, value) in &url.query { (hidden(name, value)) }
        }
    }
}

pub(crate) fn hidden(name: &str, value: impl Display) -> Markup {
    html! { input type="hidden" name=(name) value=(value.to_string()); }
}

pub(crate) fn submit(label: impl Render) -> Markup {
    html! { button.primary { (label) } }
}

/// The button for a change that cannot be undone.
pub(crate) fn danger(label: impl Render) -> Markup {
    html! { button.danger { (label) } }
}

/// The reasons why a form was not applied yet. Empty without warnings.
pub(crate) fn warnings(heading: &str, warnings: &[String]) -> Markup {
    html! {
        @if !warnings.is_empty() {
            div.note.warning role="alert" {
                strong { (heading) }
                @for warning in warnings { p { (widgets::sentence(warning)) } }
            }
        }
    }
}

/// The button that submits a form despite its warnings. `Visit::is_confirmed` checks it.
pub(crate) fn anyway(label: impl Render) -> Markup {
    html! { button.danger name="confirmed" value="on" { (label) } }
}

/// Asks the user to type a name. `Visit::confirm` checks it.
pub(crate) fn confirmation(name: &str) -> Markup {
    html! {
        label.field {
            span { "Type " code { (widgets::name(name)) } " to confirm" }
            input name="confirmation" required[!name.is_empty()] autocomplete="off" autocapitalize="off";
        }
    }
}

/// Checkboxes that each submit their value under the same name.
pub(crate) fn choices(
    visit: &Visit,
    name: &str,
    legend: &str,
    values: impl Iterator<Item = String>,
) -> Markup {
    let selected = visit.params(name);
    html! {
        fieldset {
            legend { (legend) }
            div.row.checkboxes {
                @for value in values {
                    label {
                        input type="checkbox" name=(name) value=(value) checked[selected.contains(&value.as_str())];
                        (widgets::name(&value))
                    }
                }
            }
        }
    }
}

/// A field that shows the submitted value, or else its default.
pub(crate) struct Field<'a> {
    visit: &'a Visit,
    name: &'a str,
    label: &'a str,
    hint: Option<String>,
    default: String,
    placeholder: Option<&'a str>,
    is_required: bool,
    is_replaced: bool,
}

impl<'a> Field<'a> {
    pub(crate) fn new(visit: &'a Visit, name: &'a str, label: &'a str) -> Field<'a> {
        Field {
            visit,
            name,
            label,
            hint: None,
            default: String::new(),
            placeholder: None,
            is_required: false,
            is_replaced: false,
        }
    }

    pub(crate) fn hint(self, hint: impl Display) -> Self {
        Field { hint: Some(hint.to_string()), ..self }
    }

    pub(crate) fn value(self, default: impl Display) -> Self {
        Field { default: default.to_string(), ..self }
    }

    /// Shows this value, even if the request has another.
    pub(crate) fn replaced(self, value: impl Display) -> Self {
        Field { is_replaced: true, ..self.value(value) }
    }

    pub(crate) fn placeholder(self, placeholder: Option<&'a str>) -> Self {
        Field { placeholder, ..self }
    }

    pub(crate) fn required(self) -> Self {
        Field { is_required: true, ..self }
    }

    pub(crate) fn text(self) -> Markup {
        self.input(None)
    }

    /// A text field, because browsers round large values in fields of the type `number`.
    pub(crate) fn number(self) -> Markup {
        self.input(Some("decimal"))
    }

    /// Never shows the submitted value.
    pub(crate) fn password(self) -> Markup {
        self.labelled(html! {
            input type="password" name=(self.name) required[self.is_required] autocomplete="new-password"
                placeholder=[self.placeholder] aria-description=[&self.hint];
        })
    }

    pub(crate) fn area(self) -> Markup {
        self.labelled(html! {
            // Browsers drop the first line break of the content.
            textarea name=(self.name) rows="5" placeholder=[self.placeholder] required[self.is_required] spellcheck="false"
                aria-label=(self.label) aria-description=[&self.hint] { "\n" (self.shown()) }
        })
    }

    /// Submits `on` if it is checked, and nothing otherwise.
    pub(crate) fn checkbox(self) -> Markup {
        let value = if self.visit.is_post() { self.visit.param(self.name) } else { self.shown() };
        self.with_hint(html! {
            label.check {
                input type="checkbox" name=(self.name) checked[!matches!(value, "" | "false")]
                    required[self.is_required] aria-description=[&self.hint];
                (self.label)
            }
        })
    }

    /// `options` are values with their labels.
    pub(crate) fn select(self, options: &[(impl AsRef<str>, impl AsRef<str>)]) -> Markup {
        let shown = self.shown();
        self.labelled(html! {
            select name=(self.name) aria-label=(self.label) aria-description=[&self.hint] {
                @for (value, label) in options {
                    option value=(value.as_ref()) selected[value.as_ref() == shown] { (label.as_ref()) }
                }
            }
        })
    }

    fn shown(&self) -> &str {
        self.visit.params(self.name).first().copied().filter(|_| !self.is_replaced).unwrap_or(&self.default)
    }

    fn input(&self, mode: Option<&str>) -> Markup {
        self.labelled(html! {
            input name=(self.name) value=(self.shown()) inputmode=[mode] required[self.is_required]
                placeholder=[self.placeholder] autocomplete="off" autocapitalize="off" spellcheck="false"
                aria-description=[&self.hint];
        })
    }

    fn labelled(&self, control: Markup) -> Markup {
        self.with_hint(html! { label { span { (self.label) } (control) } })
    }

    fn with_hint(&self, label: Markup) -> Markup {
        html! { div.field { (label) @if let Some(hint) = &self.hint { small { (widgets::sentence(hint)) } } } }
    }
}
