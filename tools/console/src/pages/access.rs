//! The pages of users, ACLs and quotas, and the heading that they share.

mod acls;
mod check;
mod quotas;
mod users;

use protocol::access::Operation;
use protocol::messages::DescribeClusterRequest;

use crate::page::Page;
use crate::prelude::*;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/users", users::list),
        Route::get("/users/new", users::create),
        Route::post("/users/new", users::create),
        Route::get("/users/password", users::change_password),
        Route::post("/users/password", users::change_password),
        Route::get("/users/delete", users::delete),
        Route::post("/users/delete", users::delete),
        Route::get("/acls", acls::list),
        Route::get("/acls/new", acls::create),
        Route::post("/acls/new", acls::create),
        Route::get("/acls/delete", acls::delete),
        Route::post("/acls/delete", acls::delete),
        Route::get("/acls/check", check::show),
        Route::get("/quotas", quotas::list),
        Route::get("/quotas/set", quotas::set),
        Route::post("/quotas/set", quotas::set),
    ]
}

fn tabbed_page(visit: &Visit) -> Page<'_> {
    let tabs =
        [("Users", "/users"), ("ACLs", "/acls"), ("Check permissions", "/acls/check"), ("Quotas", "/quotas")];
    tabs.into_iter().fold(visit.page("Access"), |page, (label, path)| page.tab(label, visit.url(path)))
}

/// Keeps the tabs, because each needs another permission.
fn failed_page(visit: &Visit, why: impl Into<Problem>) -> Outcome {
    tabbed_page(visit).problem(Some(why.into())).body(Markup::default())
}

/// Whether the user may perform an operation on the cluster. It selects the buttons to show.
async fn cluster_allows(visit: &Visit, operation: Operation) -> bool {
    let request =
        DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
    let response = visit.client().call(&request).await;
    response.is_ok_and(|response| response.cluster_authorized_operations & (1 << operation.code()) != 0)
}
