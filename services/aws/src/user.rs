//! The user of a request: checks the ACLs, and writes the audit log.

use std::net::IpAddr;
use std::sync::Arc;

use metadata::Image;
use metadata::acls::{Authorizer, Requester, authorize, services};
use metadata::documents::Transaction;
use serde_json::Value;
use wire::{Operation, Principal, Resource};

use crate::error::{Kind, Result};
use crate::store::{Decide, Store};

#[derive(Clone)]
pub(crate) struct User {
    pub(crate) store: Arc<Store>,
    pub(crate) principal: Principal,
    pub(crate) address: IpAddr,
    pub(crate) listener: String,
    /// The name of the request in the audit log.
    pub(crate) operation: String,
    /// `update` checks its change, but does not make it.
    pub(crate) only_validates: bool,
}

impl User {
    pub(crate) fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let (store, requester) =
            (&self.store, Requester { principal: &self.principal, address: self.address });
        store.authorizer == Authorizer::None
            || authorize(&store.image().acls, &store.authorizer, requester, operation, resource)
    }

    pub(crate) fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<()> {
        if self.may(operation, resource) {
            return Ok(());
        }
        let resource = format!("{}:{}", resource.resource_type.name(), resource.name);
        let message = format!(
            "{} is not authorized: this needs the permission {} on {resource}",
            self.principal,
            operation.name()
        );
        self.audit_refusal(operation, resource);
        Kind::Denied.fail(message)
    }

    pub(crate) fn check_kinesis(&self) -> Result<()> {
        let requester = Requester { principal: &self.principal, address: self.address };
        let authorizer = &self.store.authorizer;
        if *authorizer == Authorizer::None
            || !services::is_denied(
                &self.store.image().acls,
                authorizer,
                requester,
                Operation::All,
                services::KINESIS,
            )
        {
            return Ok(());
        }
        let resource = format!("TOPIC:{}", services::KINESIS);
        let message =
            format!("{} is not authorized: a DENY ACL for {resource} excludes Kinesis", self.principal);
        self.audit_refusal(Operation::All, resource);
        Kind::Denied.fail(message)
    }

    pub(crate) fn audit_refusal(&self, operation: Operation, resource: String) {
        if let Some(log) = &self.store.audit_log {
            log.service_refusal(
                (&self.listener, &self.operation),
                &self.principal,
                self.address,
                operation,
                resource,
            );
        }
    }

    pub(crate) fn check_cluster(&self, operation: Operation) -> Result<()> {
        self.check(operation, Resource::CLUSTER)
    }

    /// `details` must contain no secrets.
    pub(crate) fn audit(&self, details: Value) {
        if let Some(log) = &self.store.audit_log {
            log.service_change((&self.listener, &self.operation), &self.principal, self.address, details);
        }
    }

    /// Changes documents. A change with an unknown outcome is audited too.
    pub(crate) async fn update(&self, details: Value, decide: Decide<'_>) -> Result<()> {
        self.store.catch_up().await?;
        if self.only_validates {
            let validate = &mut |image: &Image| Ok(Transaction { only_validates: true, ..decide(image)? });
            return self.store.update(validate).await;
        }
        let result = self.store.update(decide).await;
        if result.as_ref().err().is_none_or(|error| error.kind == Kind::Unavailable) {
            self.audit(details);
        }
        result
    }
}
