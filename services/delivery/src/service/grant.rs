//! Credentials that the operator grants by name, to certain users and for certain destinations.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use protocol::CollectMap;
use wire::Principal;
use wire::client::{AwsCredentialSource, IamOptions};

use super::Equipment;
use crate::allowed::{AllowError, AllowedDestinations};
use crate::destination::Pools;
use crate::identity::GrantedIdentity;

const FILE_BYTES_MAX: u64 = 64 << 10;
const ENDPOINTS: [&str; 4] =
    ["aws.endpoint.url", "google.base.url", "azure.storage.endpoint", "azure.authority.host"];
const ROLE: &str = "aws.role.arn";
/// The settings with which a role is assumed, and their names in `IamOptions`. A delivery never gets them.
const ROLE_SETTINGS: [(&str, &str); 6] = [
    (ROLE, "awsRoleArn"),
    ("aws.role.external.id", "awsRoleExternalId"),
    ("aws.role.session.name", "awsRoleSessionName"),
    ("aws.access.key.id", "awsRoleAccessKeyId"),
    ("secret.aws.secret.access.key", "awsRoleSecretAccessKey"),
    ("secret.aws.session.token", "awsRoleSessionToken"),
];

/// Not `Debug`, because it contains secrets.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Grant {
    pub(super) name: String,
    /// The user for whom the file was read.
    owner: Principal,
    /// Empty without a role.
    role: IamOptions,
    /// The only URL prefixes that the delivery can reach.
    destinations: Vec<String>,
    /// Object stores and catalogs get the credentials of the process.
    pub(super) has_node_credentials: bool,
    /// They replace those of the delivery.
    pub(super) settings: BTreeMap<String, String>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum GrantError {
    #[error("credentials must be a name of 1 to 100 letters, digits, '-' or '_'")]
    Name,
    #[error("no credentials are granted: an operator must set weir.delivery.credentials.dir")]
    NoDirectory,
    #[error("the credentials {name} are not granted to {owner}")]
    NotGranted { name: String, owner: Principal },
    #[error("the file of the credentials {name} is unusable: {why}")]
    File { name: String, why: FileError },
    #[error("the granted credentials are unusable: {0}")]
    NotAllowed(AllowError),
    #[error(transparent)]
    List(#[from] AllowError),
    #[error(transparent)]
    Disk(#[from] host::DiskGone),
}

#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    #[error(transparent)]
    Read(std::io::Error),
    #[error("it is not a properties file in UTF-8")]
    Syntax,
    #[error("it lacks the setting {0}")]
    Missing(&'static str),
    #[error("node.credentials must be true or false")]
    NodeCredentials,
    #[error("aws.role.arn needs aws.access.key.id or node.credentials=true")]
    RoleWithoutKeys,
}

impl Grant {
    /// A missing file and one for other users give the same error.
    pub(super) async fn read(
        equipment: &Equipment,
        name: &str,
        owner: &Principal,
    ) -> Result<Grant, GrantError> {
        metadata::deliveries::check_name(name).map_err(|_| GrantError::Name)?;
        let dir = equipment.credentials_dir.as_deref().ok_or(GrantError::NoDirectory)?;
        let not_granted = || GrantError::NotGranted { name: name.to_owned(), owner: owner.clone() };
        let path = dir.join(format!("{name}.properties"));
        let read = equipment
            .host
            .disk(dir)
            .run_slow(move |fs| {
                let file = fs.open(&path, host::OpenMode::Read)?;
                if file.len()? > FILE_BYTES_MAX {
                    Err(ErrorKind::FileTooLarge.into())
                } else {
                    file.read_to_end()
                }
            })
            .await;
        let grant = match read? {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(FileError::Read(error)),
            Ok(bytes) => Grant::parse(name, &bytes, owner),
        };
        grant.map_err(|why| GrantError::File { name: name.to_owned(), why })?.ok_or_else(not_granted)
    }

    /// None if it is not for this user.
    fn parse(name: &str, bytes: &[u8], owner: &Principal) -> Result<Option<Grant>, FileError> {
        // The parser's error could repeat a secret.
        let properties = protocol::properties::read(bytes).map_err(|_| FileError::Syntax)?;
        let mut settings = properties.into_iter().map(|it| (it.name, it.value)).collect_map();
        let mut take = |name: &'static str| settings.remove(name).ok_or(FileError::Missing(name));
        let users = take("users")?;
        let destinations = take("destinations")?;
        let has_node_credentials =
            match take("node.credentials").map(|it| it.trim().to_ascii_lowercase()).as_deref() {
                Ok("true") => true,
                Ok("false") | Err(_) => false,
                Ok(_) => return Err(FileError::NodeCredentials),
            };
        let destinations = destinations.split(',').map(|it| it.trim().to_owned()).filter(|it| !it.is_empty());
        let role = take_role(&mut settings, has_node_credentials)?;
        let grant = Grant {
            name: name.to_owned(),
            owner: owner.clone(),
            role,
            destinations: destinations.collect(),
            has_node_credentials,
            settings,
        };
        Ok(users
            .split(';')
            .map(str::trim)
            .any(|user| ["*", "User:*"].contains(&user) || owner.is(user))
            .then_some(grant))
    }

    /// Fails if the grant reaches beyond the operator's list.
    pub(super) fn allowed(&self, of_operator: &[impl AsRef<str>]) -> Result<AllowedDestinations, GrantError> {
        let outer = AllowedDestinations::parse_for(of_operator, Some(&self.owner), Some(&self.name))?;
        let own = AllowedDestinations::parse_for(&self.destinations, None, None)?;
        let endpoints = ENDPOINTS.iter().filter_map(|name| self.settings.get(*name)).map(String::as_str);
        own.of_grant(outer, endpoints).map_err(GrantError::NotAllowed)
    }

    pub(super) fn share_identity(&self, source: Option<&AwsCredentialSource>, pools: &Pools) {
        if let Some(source) = source.filter(|_| self.has_node_credentials || !self.role.is_empty()) {
            GrantedIdentity { source: source.clone(), role: self.role.clone() }.share(pools);
        }
    }
}

fn take_role(
    settings: &mut BTreeMap<String, String>,
    has_node_credentials: bool,
) -> Result<IamOptions, FileError> {
    if !settings.contains_key(ROLE) {
        return Ok(IamOptions::new());
    }
    if !has_node_credentials && !settings.contains_key("aws.access.key.id") {
        return Err(FileError::RoleWithoutKeys);
    }
    let region = settings.get("aws.region").map(|it| ("awsStsRegion", it.clone()));
    let taken = ROLE_SETTINGS.into_iter().filter_map(|(name, option)| Some((option, settings.remove(name)?)));
    Ok(taken.chain(region).map(|(option, value)| (option.to_owned(), value.trim().to_owned())).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str, user: &str) -> Result<Option<Grant>, FileError> {
        Grant::parse("lake", text.as_bytes(), &Principal::parse(user).unwrap())
    }

    #[test]
    fn a_delivery_gets_the_role_and_not_the_keys_that_assume_it() {
        let text = "users=*\ndestinations=s3://lake\naws.role.arn=role\n";
        assert!(matches!(parse(text, "User:a"), Err(FileError::RoleWithoutKeys)));
        let text = format!("{text}aws.access.key.id=id\nsecret.aws.secret.access.key=key");
        let grant = parse(&text, "User:a").unwrap().unwrap();
        assert!(grant.settings.is_empty());
        assert_eq!(wire::client::key_in_options(&grant.role, "awsRole").unwrap().key_id, "id");
    }

    #[test]
    fn a_grant_opens_only_the_limited_entries_that_name_it() {
        let grant = parse("users=*\ndestinations=s3://lake,s3://*--table-s3", "User:a").unwrap().unwrap();
        let list = ["s3://lake", "s3://lake/a credentials=lake", "s3://lake/b credentials=b", "s3://*-s3"];
        let allowed = grant.allowed(&list).unwrap();
        assert!(allowed.check("s3://lake/a/x").is_ok() && allowed.check("s3://1--table-s3/x").is_ok());
        assert!(
            allowed.check("s3://lake/b/x").is_err() && allowed.check_below("s3://lake", &["b/x"]).is_err()
        );
        assert!(grant.allowed(&["s3://lake", "s3://a*--table-s3"]).is_err());
    }

    #[test]
    fn a_grant_is_only_for_its_users_and_destinations() {
        let text =
            "\u{feff}users=User:a; User:CN=b,O=c\r\ndestinations=s3://lake/a/, s3://other\r\nsecret.x=1\r\n";
        assert!(parse(text, "User:c").unwrap().is_none());
        let grant = parse(text, "User:CN=b,O=c").unwrap().unwrap();
        assert_eq!(grant.settings, [("secret.x".to_owned(), "1".to_owned())].into());
        assert!(!grant.has_node_credentials);
        let allowed = grant.allowed(&["s3://lake", "s3://other", "loopback"]).unwrap();
        assert!(allowed.check("s3://lake/a/x").is_ok());
        assert!(allowed.check("s3://lake/b").is_err() && allowed.check("http://127.0.0.1:1").is_err());
        assert!(grant.allowed(&["s3://lake"]).unwrap_err().to_string().contains("s3://other"));
    }

    #[test]
    fn a_file_without_users_or_destinations_grants_nothing() {
        assert_eq!(
            parse("users=*", "User:a").err().unwrap().to_string(),
            "it lacks the setting destinations"
        );
        assert_eq!(
            parse("destinations=s3://a", "User:a").err().unwrap().to_string(),
            "it lacks the setting users"
        );
    }

    #[test]
    fn only_the_file_can_set_an_endpoint_that_may_select_a_bucket() {
        let list =
            ["s3://lake/events/", "s3://whole", "http://lake.store", "http://whole.store", "http://store"];
        let accepts = |endpoint: &str, more: &str| {
            let grant = parse(&format!("users=*\ndestinations={}\n{more}", list.join(",")), "User:a");
            grant.unwrap().unwrap().allowed(&list).unwrap().check_endpoint(endpoint).is_ok()
        };
        for endpoint in ["http://lake.store", "http://store/path"] {
            assert!(!accepts(endpoint, ""), "{endpoint}");
            assert!(accepts(endpoint, &format!("aws.endpoint.url={endpoint}/")), "{endpoint}");
        }
        assert!(accepts("http://store", "") && accepts("http://whole.store", ""));
    }
}
