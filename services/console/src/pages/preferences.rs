//! The time zone and the colour theme. The browser stores them in cookies.

use jiff::tz;

use crate::http::cookies::Cookie;
use crate::prelude::*;

const THEMES: [(&str, &str); 3] = [("system", "Follow the system"), ("light", "Light"), ("dark", "Dark")];

pub(crate) fn routes() -> Vec<Route> {
    vec![Route::get("/preferences", show), Route::post("/preferences", save)]
}

async fn show(visit: Visit) -> Outcome {
    let mut zones: Vec<_> = tz::db().available().map(|name| (name.to_string(), name.to_string())).collect();
    zones.sort();
    let theme = visit.request().cookie(Cookie::Theme).unwrap_or_default();
    let fields = html! {
        (form::Field::new(&visit, "tz", "Time zone").value(visit.zone_name()).select(&zones))
        (form::Field::new(&visit, "theme", "Theme").value(theme).select(&THEMES))
        (form::submit("Save"))
    };
    visit.page("Preferences").body(html! { div.card { (form::post(visit.url("/preferences"), fields)) } })
}

async fn save(visit: Visit) -> Outcome {
    let (theme, _) = THEMES.into_iter().find(|(name, _)| *name == visit.param("theme")).unwrap_or(THEMES[0]);
    let response = visit.done(visit.url("/preferences"), "Saved the preferences in this browser.")?;
    let response = visit.request().with_cookie(response, Cookie::Zone, visit.zone_name());
    Ok(visit.request().with_cookie(response, Cookie::Theme, theme))
}
