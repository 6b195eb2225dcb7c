//! Finds the errors of a launch that belong in the audit log: those in which the operator's lists refuse the owner.

use super::grant::GrantError;
use super::launch::LaunchError;
use crate::allowed::AllowError;
use crate::destination::StoreError;
use crate::options::SettingError;

/// The resource for the audit log.
pub(super) fn refused_resource(error: &LaunchError) -> Option<String> {
    match error {
        LaunchError::Setting(why) | LaunchError::GrantedSetting { why, .. } => of_setting(why),
        LaunchError::Allow(why) | LaunchError::Grant(GrantError::NotAllowed(why)) => of_list(why),
        LaunchError::Grant(GrantError::NotGranted { name, .. }) => Some(format!("CREDENTIALS:{name}")),
        _ => None,
    }
}

fn of_setting(error: &SettingError) -> Option<String> {
    match error {
        SettingError::NotAllowed(why) | SettingError::Store(StoreError::NotAllowed(why)) => of_list(why),
        SettingError::Within(_, why) | SettingError::ErrorPrefix(why) => of_setting(why),
        _ => None,
    }
}

fn of_list(error: &AllowError) -> Option<String> {
    match error {
        AllowError::NotListed(url)
        | AllowError::Reserved(url)
        | AllowError::EndpointWithPath(url)
        | AllowError::EndpointWithBucket { url, .. } => {
            // The query may have a key.
            Some(format!("DESTINATION:{}", url.split('?').next()?))
        }
        AllowError::Entry { .. } | AllowError::Url(_) => None,
    }
}
