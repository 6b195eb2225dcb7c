//! Compares secrets with the stored ones, so that `weir apply` changes only those that differ. No secret leaves the broker.

use admin::service::{Salt, Secret};
use metadata::Image;
use metadata::deliveries::Delivery;
use protocol::scram::ScramMechanism;
use security::{Caller, is_same_secret};
use wire::{Operation, Resource};

use crate::error::Result;
use crate::user::User;

pub(super) fn salts(user: &User, names: &[String]) -> Result<Vec<Salt>> {
    user.check_cluster(Operation::Alter)?;
    let image = user.store.image();
    let salt = |name: &String, mechanism: i8| {
        let stored = image.scram.get(mechanism, name)?;
        Some(Salt {
            user: name.clone(),
            mechanism,
            salt: stored.salt.to_vec(),
            iterations: stored.iterations,
        })
    };
    Ok(names.iter().flat_map(|name| ScramMechanism::ALL.map(|it| salt(name, it.code()))).flatten().collect())
}

/// Only an administrator may try guesses. For other users, every secret differs.
pub(super) fn compare(user: &User, secrets: &[Secret]) -> Vec<bool> {
    let (image, may_compare) = (user.store.image(), user.may(Operation::Alter, Resource::CLUSTER));
    secrets.iter().map(|secret| may_compare && is_stored(&image, secret)).collect()
}

fn is_stored(image: &Image, secret: &Secret) -> bool {
    match secret {
        Secret::Password { user, mechanism, salted } => {
            let stored = ScramMechanism::from_code(*mechanism).zip(image.scram.get(*mechanism, user));
            stored.is_some_and(|(mechanism, stored)| {
                wire::scram_credential(mechanism, salted, stored.salt.clone(), stored.iterations).stored_key
                    == stored.stored_key
            })
        }
        Secret::OfDelivery { delivery, name, value } => {
            Delivery::named(image, delivery).is_some_and(|it| is_same_secret(value, it.value(name)))
        }
    }
}
