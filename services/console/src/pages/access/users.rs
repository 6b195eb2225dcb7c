//! The users that have a password or appear in an ACL, and the forms that manage passwords.

use std::collections::BTreeMap;

use admin::{acls, pasted, users};
use protocol::access::Operation;
use protocol::scram::ScramMechanism;

use super::{failed_page, tabbed_page};
use crate::html::form::Field;
use crate::page::Page;
use crate::prelude::*;
use crate::workers;

#[derive(Default)]
struct Account {
    mechanisms: Vec<&'static str>,
    acls: usize,
}

type Row = (String, Account);

pub(super) async fn list(visit: Visit) -> Outcome {
    let accounts = match accounts(&visit).await {
        Ok(accounts) => accounts,
        Err(why) => return failed_page(&visit, why),
    };
    let may_alter = visit.may_on_cluster(Operation::Alter);
    let authentication = |(_, account): &Row| {
        html! {
            @for mechanism in &account.mechanisms { (widgets::badge(Tone::Neutral, mechanism)) " " }
            @if account.mechanisms.is_empty() { span.muted { "No stored password" } }
        }
    };
    let acls = |(name, account): &Row| {
        widgets::link(
            visit.url("/acls").with("q", format!("User:{name}")),
            &format::counted(account.acls, "ACL"),
        )
    };
    let actions = |(name, account): &Row| {
        html! {
            @if may_alter && !account.mechanisms.is_empty() {
                (widgets::button(visit.url("/users/password").with("name", name), "Change password")) " "
                (widgets::button(visit.url("/users/delete").with("name", name), "Delete")) " "
            }
            (widgets::button(visit.url("/acls/check").with("principal", format!("User:{name}")), "Check"))
        }
    };
    let table = Table::new(&visit, "Users", accounts)
        .filter(|(name, _)| name)
        .empty("No user has a stored password or an ACL.")
        .column(Column::new("Name", |(name, _): &Row| widgets::name(name)).sorted(|a, b| a.0.cmp(&b.0)))
        .column(Column::new("Authentication", authentication))
        .column(Column::number("ACLs", acls).sorted(|a, b| a.1.acls.cmp(&b.1.acls)))
        .column(Column::number("Actions", actions));
    let create =
        html! { @if may_alter { a.button.primary href=(visit.url("/users/new")) { "Create user" } } };
    tabbed_page(&visit).actions(create).body(table.render())
}

async fn accounts(visit: &Visit) -> Result<BTreeMap<String, Account>, Problem> {
    let mut accounts: BTreeMap<String, Account> = BTreeMap::new();
    for user in users::list(visit.client()).await? {
        let mechanisms =
            user.credential_infos.iter().filter_map(|info| ScramMechanism::from_code(info.mechanism));
        accounts
            .entry(user.user.to_string())
            .or_default()
            .mechanisms
            .extend(mechanisms.map(ScramMechanism::name));
    }
    for acl in visit.part("ACLs", acls::all_if_any(visit.client())).await.flatten().unwrap_or_default() {
        if let Some(name) = acl.principal.strip_prefix("User:").filter(|name| *name != "*") {
            accounts.entry(name.to_owned()).or_default().acls += 1;
        }
    }
    Ok(accounts)
}

fn sub_page<'a>(visit: &'a Visit, title: &str) -> Page<'a> {
    visit.page(title).crumb("Users", visit.url("/users"))
}

pub(super) async fn create(visit: Visit) -> Outcome {
    let name = pasted::name(visit.param("name"));
    let fields = html! {
        (Field::new(&visit, "name", "Name").required().text())
        (password_field(&visit)?)
        (form::submit("Create user"))
    };
    let submit = async {
        if users::list(visit.client()).await?.iter().any(|user| user.user == name) {
            return Err(Problem::invalid(format!("User {name} exists already.")));
        }
        set_password(&visit, name).await
    };
    sub_page(&visit, "Create a user").form(fields, submit).await
}

pub(super) async fn change_password(visit: Visit) -> Outcome {
    let name = visit.param("name");
    let fields = html! {
        p { "Clients of " strong { (widgets::name(name)) } " need the new password when they connect again." }
        (password_field(&visit)?)
        (form::hidden("name", name))
        (form::submit("Change password"))
    };
    sub_page(&visit, "Change a password").form(fields, set_password(&visit, name)).await
}

fn password_field(visit: &Visit) -> Result<Markup, Problem> {
    if !visit.request().source.is_confidential() {
        return Err(Problem::denied(
            "Passwords are accepted only over TLS or on loopback. Use `weir user set`.",
        ));
    }
    Ok(Field::new(visit, "password", "Password").hint("Leave it blank to generate one.").password())
}

async fn set_password(visit: &Visit, name: &str) -> Outcome {
    let generated = visit.param("password").is_empty().then(|| users::generate_password(visit.host()));
    let password = generated.clone().unwrap_or_else(|| visit.param("password").to_owned());
    let (host, user) = (visit.host().clone(), name.to_owned());
    let salt =
        move || users::credentials(&host, &user, &password, &ScramMechanism::ALL, users::DEFAULT_ITERATIONS);
    users::set(visit.client(), workers::run(visit, salt).await?).await?;
    let Some(password) = generated else {
        return visit.done(visit.url("/users"), format!("Saved user {name}."));
    };
    // A redirect would have to put the password into a cookie or URL.
    sub_page(visit, name).body(html! {
        div.card.narrow.stack {
            p { "Copy the password now. It cannot be shown again." }
            (widgets::command(password))
            (widgets::button(visit.url("/acls/new").with("principal", format!("User:{name}")), "Add an ACL"))
        }
    })
}

pub(super) async fn delete(visit: Visit) -> Outcome {
    let name = visit.param("name");
    let mut owned = crate::pages::deliveries::all(&visit).await.unwrap_or_default();
    owned.retain(|delivery| delivery.owner.strip_prefix("User:") == Some(name));
    let fields = html! {
        p.note.bad { "The user can no longer authenticate with a password. Its ACLs and quotas stay." }
        @for delivery in &owned {
            p { "Its delivery " (crate::pages::deliveries::link(&visit, delivery)) " does not stop." }
        }
        (form::hidden("name", name))
        (form::confirmation(name))
        (form::danger("Delete user"))
    };
    let submit = async {
        visit.confirm(name)?;
        users::delete(visit.client(), name).await?;
        visit.done(visit.url("/users"), format!("Deleted user {name}."))
    };
    sub_page(&visit, "Delete a user").form(fields, submit).await
}
