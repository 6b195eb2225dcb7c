//! Pauses, resumes, resets and deletes a delivery, and handles its rejected messages.

use admin::deliveries::Description;
use admin::deliveries::operations::{self, Change};
use protocol::access::Operation;

use super::draft::{POSITION_HINT, position};
use super::{may, url};
use crate::cells::topic_link;
use crate::html::form::Field;
use crate::page::Page;
use crate::prelude::*;

/// Does not wait for the tasks, because the next page shows their progress.
async fn apply(visit: &Visit, change: Change, notice: &str) -> Outcome {
    let name = visit.param("name");
    let stored = operations::change(visit.client(), name, &change, false).await?;
    operations::wait_until_known(visit.client(), name, &stored).await?;
    visit.done(url(visit, name), notice)
}

/// The delivery of the URL, and the page for a form that changes it.
pub(super) async fn requested<'a>(visit: &'a Visit, title: &str) -> Result<(Description, Page<'a>), Problem> {
    let name = visit.param("name");
    let delivery = operations::describe(visit.client(), name).await?;
    // A submitted form reaches the broker, which records the denial.
    if !visit.is_post() && !may(visit, Operation::AlterConfigs, name) {
        return Err(Problem::denied("You need the ALTER_CONFIGS permission on the group of the delivery."));
    }
    let page = visit.page(title).crumb("Deliveries", visit.url("/deliveries")).crumb(name, url(visit, name));
    Ok((delivery, page))
}

pub(super) async fn pause(visit: Visit) -> Outcome {
    apply(&visit, Change::Pause, "Paused the delivery.").await
}

pub(super) async fn resume(visit: Visit) -> Outcome {
    apply(&visit, Change::Resume, "Resumed the delivery.").await
}

pub(super) async fn cancel_resend(visit: Visit) -> Outcome {
    apply(&visit, Change::CancelResend, "Cancelled the resend.").await
}

pub(super) async fn resend(visit: Visit) -> Outcome {
    let (delivery, page) = requested(&visit, "Resend dead letters").await?;
    let fields = html! {
        p {
            "This delivers the records in " (topic_link(&visit, &delivery.dead_letter_topic()))
            " that have not been sent again yet. Those that fail again become new dead letters."
        }
        (form::submit("Resend"))
    };
    page.form(fields, apply(&visit, Change::Resend, "Started to send the dead letters again.")).await
}

pub(super) async fn dismiss(visit: Visit) -> Outcome {
    let (delivery, page) = requested(&visit, "Dismiss dead letters").await?;
    let fields = html! {
        p {
            "This marks the records in " (topic_link(&visit, &delivery.dead_letter_topic()))
            " as handled. They stay in that topic, but a resend no longer delivers them."
            " It also ends the problem of values in the overflow column."
        }
        (form::danger("Dismiss"))
    };
    page.form(fields, apply(&visit, Change::Dismiss, "Started to dismiss the dead letters.")).await
}

pub(super) async fn skip(visit: Visit) -> Outcome {
    let (delivery, page) = requested(&visit, "Skip a record").await?;
    let position = visit.param("record");
    let fields = html! {
        p {
            "The record " (widgets::name(position)) " goes to " (topic_link(&visit, &delivery.dead_letter_topic()))
            ", and the delivery continues after it. The destination will lack this record."
        }
        (form::hidden("record", position))
        (form::danger("Skip"))
    };
    page.form(fields, apply(&visit, Change::Skip(vec![position.to_owned()]), "Skipped the record.")).await
}

pub(super) async fn reset(visit: Visit) -> Outcome {
    let (delivery, page) = requested(&visit, "Reset").await?;
    let from = Field::new(&visit, "from", "Start at").hint(POSITION_HINT);
    let fields = html! {
        p {
            "Records after the new position are delivered again, so the destination may have them twice. "
            "Undelivered records before it are skipped."
        }
        (from.required().text())
        (form::confirmation(&delivery.name))
        (form::danger("Reset"))
    };
    let submit = async {
        visit.confirm(&delivery.name)?;
        let from = position(&visit, visit.param("from"))?;
        apply(&visit, Change::Reset { from }, "Started the reset.").await
    };
    page.form(fields, submit).await
}

pub(super) async fn delete(visit: Visit) -> Outcome {
    let (Description { name, .. }, page) = requested(&visit, "Delete").await?;
    let fields = html! {
        p { "This deletes the delivery, its secrets and its offsets. The delivered data and the dead-letter topic stay." }
        (form::confirmation(&name))
        (form::danger("Delete delivery"))
    };
    let submit = async {
        visit.confirm(&name)?;
        let (_, remaining) = operations::delete(visit.client(), &name).await?;
        let groups =
            if remaining.is_empty() { "" } else { " Its groups could not be deleted, and will expire." };
        visit.done(visit.url("/deliveries"), format!("Deleted delivery {name}.{groups}"))
    };
    page.form(fields, submit).await
}
