//! Applies the ACLs of topics and of the cluster to the requests of one user.

use std::net::IpAddr;
use std::sync::Arc;

use metadata::Acls;
use metadata::acls::{Authorizer, Requester, authorize, services};
use wire::{Operation, Principal, Resource};

use crate::catalog::Catalog;
use crate::{RegistryContext, RegistryError, subject};

#[derive(Clone)]
pub(crate) struct Permissions {
    context: Arc<RegistryContext>,
    acls: Arc<Acls>,
    pub(crate) user: Principal,
    pub(crate) address: IpAddr,
}

impl Permissions {
    pub(crate) fn new(context: &Arc<RegistryContext>, user: Principal, address: IpAddr) -> Permissions {
        Permissions { context: Arc::clone(context), acls: Arc::clone(&(context.image)().acls), user, address }
    }

    /// Describe follows from Read and Write, so consumers and producers have it.
    pub(crate) fn may_read(&self, subject: &str) -> bool {
        self.allows(Operation::Describe, Resource::topic(subject::topic_of(subject)))
    }

    /// A readable schema is useless without the versions that it references, so they are readable too.
    pub(crate) fn may_read_version(&self, catalog: &Catalog, subject: &str, number: i32) -> bool {
        self.may_read(subject) || catalog.is_needed_by(subject, number, |referrer| self.may_read(referrer))
    }

    pub(crate) fn check_subject(&self, operation: Operation, subject: &str) -> Result<(), RegistryError> {
        self.check(
            operation,
            Resource::topic(subject::topic_of(subject)),
            &format!("on the subject {subject}"),
        )
    }

    pub(crate) fn check_read(&self, subject: &str) -> Result<(), RegistryError> {
        if self.may_read(subject) { Ok(()) } else { self.check_subject(Operation::Describe, subject) }
    }

    pub(crate) fn check_cluster(&self, operation: Operation) -> Result<(), RegistryError> {
        self.check(operation, Resource::CLUSTER, "on the registry")
    }

    /// The error for an id that only hidden subjects have. It does not name them.
    pub(crate) fn deny_schema(&self, id: impl std::fmt::Display) -> RegistryError {
        self.audit_refusal(Operation::Describe, format!("Schema:{id}"));
        RegistryError::denied(format!(
            "User is denied operation Describe on every subject of the schema {id}"
        ))
    }

    fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let requester = Requester { principal: &self.user, address: self.address };
        self.context.authorizer == Authorizer::None
            || authorize(&self.acls, &self.context.authorizer, requester, operation, resource)
                && !self.is_excluded(operation)
    }

    fn is_excluded(&self, operation: Operation) -> bool {
        let requester = Requester { principal: &self.user, address: self.address };
        services::is_denied(&self.acls, &self.context.authorizer, requester, operation, services::REGISTRY)
    }

    fn check(&self, operation: Operation, resource: Resource<'_>, target: &str) -> Result<(), RegistryError> {
        if self.allows(operation, resource) {
            return Ok(());
        }
        let name = operation.name();
        let resource = format!("{}:{}", resource.resource_type.name(), resource.name);
        let cause = match self.is_excluded(operation) {
            true => format!("has a DENY ACL for TOPIC:{}", services::REGISTRY),
            false => format!("needs an ACL for {resource}"),
        };
        let message = format!("User is denied operation {name} {target}: {} {cause}", self.user);
        self.audit_refusal(operation, resource);
        Err(RegistryError::denied(message))
    }

    fn audit_refusal(&self, operation: Operation, resource: String) {
        if let Some(log) = &self.context.audit_log {
            log.service_refusal(
                (security::REGISTRY_LISTENER, "SchemaRegistry"),
                &self.user,
                self.address,
                operation,
                resource,
            );
        }
    }
}
