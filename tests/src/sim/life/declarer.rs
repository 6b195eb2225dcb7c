//! Changes the claim of `weir apply` on a topic again and again. Every broker must return the newest one.

use admin::claims::{Claim, ClaimChange, Object};
use admin::service::{self, ChangeClaims, ReadClaims};
use admin::{AdminError, ErrorKind};

use super::Topic;
use crate::sim::connections::call;

pub(super) const EVENT: &str = "a claim was changed and read";

/// The number 0 stands for no claim.
fn claim(number: u64) -> Option<Claim> {
    (number > 0).then(|| Claim {
        file: format!("file-{number}"),
        section: "topics".to_owned(),
        is_owned: true,
    })
}

impl Topic {
    pub(super) async fn declare(self) {
        while !self.client().is_stopped() {
            self.client().pause_up_to(2000).await;
            let number = self.model.lock().claim_number;
            let change =
                ClaimChange { object: self.object(), before: claim(number), after: claim(number + 1) };
            let change = ChangeClaims { changes: vec![change] };
            self.count_attempt(EVENT);
            let Ok(response) = call(&self.client().any(), &service::request(&change)).await else { continue };
            let checked = match service::reply_in(&change, &response) {
                Ok(()) => {
                    self.model.lock().claim_number += 1;
                    self.check_claim().await.map(|read| read.into_iter().for_each(|()| self.count(EVENT)))
                }
                Err(error) if error.kind() == ErrorKind::Invalid => {
                    Err(format!("lost claim {number}: {error}"))
                }
                Err(_) => Ok(()),
            };
            if let Err(fault) = checked {
                self.model.lock().claim_fault.get_or_insert(fault);
            }
        }
    }

    pub(super) async fn audit_claim(&self) -> Result<(), String> {
        self.model.lock().claim_fault.clone().map_or(Ok(()), Err)?;
        self.check_claim().await?.ok_or_else(|| "no broker returns the claims".to_owned())
    }

    /// None if the broker did not return the claims. A change without a response may have taken effect.
    async fn check_claim(&self) -> Result<Option<()>, String> {
        let number = self.model.lock().claim_number;
        let Ok(response) = call(&self.client().any(), &service::request(&ReadClaims)).await else {
            return Ok(None);
        };
        let claims: Result<_, AdminError> = service::reply_in(&ReadClaims, &response);
        let Ok(claims) = claims else { return Ok(None) };
        let found =
            claims.all.into_iter().find(|(object, _)| *object == self.object()).map(|(_, found)| found);
        match found == claim(number) || found == claim(number + 1) {
            true => Ok(Some(())),
            false => Err(format!("lost claim {number}: a broker returns {found:?}")),
        }
    }

    fn object(&self) -> Object {
        Object::Topic(self.name.to_owned())
    }
}
