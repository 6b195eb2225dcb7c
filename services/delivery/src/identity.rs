//! The AWS identity that the operator grants to a delivery: that of the process, or a role.

use host::Host;
use sigv4::AwsCredentials;
use wire::client::{AwsCredentialSource, IamOptions};

use crate::destination::{Failure, Pools};

const POOL: &str = "identity";

/// Not `Debug`, because it may contain the keys that assume the role.
#[derive(Clone)]
pub struct GrantedIdentity {
    pub source: AwsCredentialSource,
    /// Empty for the identity of the process.
    pub role: IamOptions,
}

impl GrantedIdentity {
    /// Call it before a destination is opened with these pools.
    pub fn share(self, pools: &Pools) {
        assert!(pools.share(POOL, Some(self)).is_some(), "no destination was opened before");
    }

    pub fn of(pools: &Pools) -> Option<GrantedIdentity> {
        Option::clone(&pools.share(POOL, None::<GrantedIdentity>))
    }

    /// The source renews temporary keys, so each request must get them again.
    pub async fn keys(&self, host: &Host) -> Result<AwsCredentials, Failure> {
        let found = (self.source.0)(host.clone(), self.role.clone()).await;
        found
            .map(|(keys, _)| keys)
            .map_err(|why| Failure::Refused(format!("the granted credentials are unusable: {why}")))
    }
}
