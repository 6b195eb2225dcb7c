//! Cuts over the topics of a mirror, with the same checks as `weir mirror cutover`.
//!
//! The checks read the source through the mirror's own connection settings, so a user never supplies an address. The
//! console changes nothing at the source, and requires the permission to change the mirror.

use std::collections::BTreeSet;
use std::time::Duration;

use admin::client::ClientConfig;
use admin::configs::{self, Entity, EntityKind};
use admin::mirrors::cutover::{self, Options};
use admin::wait_limit::WaitLimit;
use admin::{Client, Remarks};
use metadata::Mirror;
use wire::client::ClientSecurity;

use super::{Progress, url};
use crate::jobs;
use crate::prelude::*;

const WAIT_MAX: Duration = Duration::from_secs(120);

pub(super) fn subject(name: &str) -> String {
    format!("mirror {name}")
}

pub(super) async fn show(visit: Visit) -> Outcome {
    let name = visit.param("name");
    let progress = Progress::read(&visit, name).await?;
    let topics: BTreeSet<&str> = progress.copies.iter().map(|((topic, _), _)| topic.as_str()).collect();
    let topics: Vec<_> =
        [("", "All topics")].into_iter().chain(topics.into_iter().map(|it| (it, it))).collect();
    let fields = html! {
        ol {
            li { "Stop the producers and consumers of these topics at the source." }
            li { "Start the cut-over. It waits until all records and offsets are copied, or else changes nothing." }
            li { "The topics become writable here. Start their clients with the address of this cluster." }
        }
        (form::Field::new(&visit, "topic", "Topics").select(&topics))
        (form::Field::new(&visit, "lost", "The source is lost")
            .hint("Skips the checks. Records that were not copied yet are lost.")
            .checkbox())
        (form::Field::new(&visit, "accept", "Accept differences")
            .hint("Like --accept-differences: continues even if a difference puts records, durability or access at risk.")
            .checkbox())
        (form::confirmation(name))
        (form::danger("Cut over"))
    };
    let page =
        visit.page("Cut over").crumb("Mirrors", visit.url("/mirrors")).crumb(name, url(&visit, "show", name));
    page.body(html! { (progress.totals()) div.card { (form::post(url(&visit, "cutover", name), fields)) } })
}

pub(super) async fn start(visit: Visit) -> Outcome {
    let name = visit.param("name");
    visit.confirm(name)?;
    // A change that is only validated lets the cluster decide whether the user may change the mirror.
    let mirror = Entity { kind: EntityKind::Mirror, name: name.to_owned() };
    configs::send(visit.client(), &mirror, vec![configs::alterable("paused", configs::DELETE, None)], true)
        .await?;
    let options = Options {
        name: name.to_owned(),
        source: visit.param("lost").is_empty().then(|| source(&visit, name)).transpose()?,
        topics: visit.parsed("topic")?.into_iter().collect(),
        accepts_differences: !visit.param("accept").is_empty(),
        ..Options::default()
    };
    jobs::start(&visit, &subject(name), "The cut-over".to_owned(), |visit| async move {
        let outcome = cutover::run(visit.client(), WaitLimit { timeout: Some(WAIT_MAX) }, options).await?;
        Ok(Remarks { notes: outcome.notes, ..Remarks::default() })
    })?;
    visit.redirect(url(&visit, "show", name))
}

fn source(visit: &Visit, name: &str) -> Result<Client, Problem> {
    let settings = Mirror::all(&visit.unfiltered_image()).remove(name);
    let settings = settings.ok_or_else(|| Problem::not_found(format!("There is no mirror {name}.")))?;
    let mirror = Mirror::parse(name, &settings).map_err(|error| error.to_string())?;
    let config = ClientConfig {
        security: ClientSecurity::of(&mirror.client).map_err(|error| error.to_string())?,
        client_id: mirror.client_id.to_string(),
        bootstrap: mirror.bootstrap,
        timeout: visit.client().timeout,
        connect_timeout: visit.client().timeout,
    };
    Ok(Client::new(visit.host().clone(), &config, false))
}
