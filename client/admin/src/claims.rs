//! Which file of `weir apply` declares an object, and whether it has created it. The metadata stores these claims.

use std::collections::BTreeMap;

use metadata::acls::Acl;
use serde::{Deserialize, Serialize};

use crate::service::{self, ChangeClaims, ReadClaims};
use crate::{AdminError, Client};

pub const CHANGES_PER_CALL_MAX: usize = 500;

/// The name for each type of entity, such as `user`. None stands for the default.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

/// Its JSON is stored, so no variant or field is ever renamed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Object {
    Topic(String),
    Group(String),
    User(String),
    Acl {
        kind: i8,
        name: String,
        pattern: i8,
        principal: String,
        host: String,
        operation: i8,
        permission: i8,
    },
    Quota {
        entity: QuotaEntity,
        name: String,
    },
    Schema(String),
    Delivery(String),
}

impl Object {
    pub fn of_acl(acl: &Acl) -> Object {
        Object::Acl {
            kind: acl.resource_type,
            name: acl.resource_name.to_string(),
            pattern: acl.pattern_type,
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            operation: acl.operation,
            permission: acl.permission_type,
        }
    }

    pub fn acl(&self) -> Option<Acl> {
        let Object::Acl { kind, name, pattern, principal, host, operation, permission } = self else {
            return None;
        };
        Some(Acl {
            resource_type: *kind,
            resource_name: name.as_str().into(),
            pattern_type: *pattern,
            principal: principal.as_str().into(),
            host: host.as_str().into(),
            operation: *operation,
            permission_type: *permission,
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The name of the file.
    pub file: String,
    /// The section that declares the object, such as `users`.
    pub section: String,
    /// The file has created or adopted the object.
    pub is_owned: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Claims {
    /// The principal of the caller.
    pub principal: String,
    /// Those that the caller may describe.
    pub all: Vec<(Object, Claim)>,
}

/// It fails unless the object has the claim `before` or `after`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimChange {
    pub object: Object,
    pub before: Option<Claim>,
    pub after: Option<Claim>,
}

pub async fn read(client: &Client) -> Result<Claims, AdminError> {
    service::send(client, &ReadClaims).await
}

pub async fn change(client: &Client, changes: &[ClaimChange]) -> Result<(), AdminError> {
    for some in changes.chunks(CHANGES_PER_CALL_MAX) {
        service::send(client, &ChangeClaims { changes: some.to_vec() }).await?;
    }
    Ok(())
}
