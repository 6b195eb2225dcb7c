//! The pages of users, ACLs and quotas, and the heading that they share.

mod acls;
mod check;
mod quotas;
mod users;

use protocol::access::Operation;

use crate::page::Page;
use crate::prelude::*;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/users", users::list),
        Route::form("/users/new", users::create),
        Route::form("/users/password", users::change_password),
        Route::form("/users/delete", users::delete),
        Route::get("/acls", acls::list),
        Route::form("/acls/new", acls::create),
        Route::form("/acls/delete", acls::delete),
        Route::get("/acls/check", check::show),
        Route::get("/quotas", quotas::list),
        Route::form("/quotas/set", quotas::set),
    ]
}

fn tabbed_page(visit: &Visit) -> Page<'_> {
    let sees_cluster = visit.may_on_cluster(Operation::Describe);
    let sees_settings = visit.may_on_cluster(Operation::DescribeConfigs);
    let tabs = [
        (sees_cluster, "Users", "/users"),
        (sees_cluster, "ACLs", "/acls"),
        (sees_cluster && sees_settings, "Check permissions", "/acls/check"),
        (sees_settings, "Quotas", "/quotas"),
    ];
    let shown = tabs.into_iter().filter(|(is_shown, ..)| *is_shown);
    shown.fold(visit.page("Access"), |page, (_, label, path)| page.tab(label, visit.url(path)))
}

/// Keeps the tabs, because each needs another permission.
fn failed_page(visit: &Visit, why: impl Into<Problem>) -> Outcome {
    tabbed_page(visit).problem(Some(why.into())).body(Markup::default())
}
