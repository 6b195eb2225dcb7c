//! Builds the client for S3, Google Cloud Storage or Azure, and selects its credentials.
//!
//! **Invariant:** the library asks the instance metadata service whenever it gets no credentials. Each builder here
//! therefore passes credentials or calls `Inputs::instance_metadata`, which fails unless the setting allows it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{BackoffConfig, ClientOptions, ObjectStore, RetryConfig};
use protocol::text_file;

use crate::aws_identity::GrantedAws;
use crate::credentials::Lasting;
use crate::failure::{Explainer, Failure};
use crate::location::{BucketLocation, Endpoint, Service, is_name, with_bucket_in_host};
use crate::transport::Transport;
use crate::variables::Variables;
use crate::{Caller, StoreSettings};

const ENDPOINT: &str = "weir.remote.storage.endpoint";

/// The transport repeats requests. The library only resumes a broken download, and repeats a write that met another.
pub(crate) const RETRY: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(100),
        max_backoff: Duration::from_secs(1),
        base: 3.0,
    },
    max_retries: 3,
    retry_timeout: Duration::from_secs(10),
};

const ENCRYPTION: &str = "AWS_SERVER_SIDE_ENCRYPTION";
const KMS_KEY: &str = "AWS_SSE_KMS_KEY_ID";
const CHECKSUM: &str = "AWS_CHECKSUM_ALGORITHM";
const AWS_KEYS: [&str; 2] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];

/// The kinds of credentials for S3, in order of precedence: required variables, optional ones, and a name for messages.
pub(crate) const AWS_CREDENTIALS: [(&[&str], &[&str], &str); 4] = [
    (&AWS_KEYS, &["AWS_SESSION_TOKEN"], "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"),
    (
        &["AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE"],
        &["AWS_ROLE_SESSION_NAME", "AWS_ENDPOINT_URL_STS"],
        "AWS_ROLE_ARN and AWS_WEB_IDENTITY_TOKEN_FILE",
    ),
    (
        &["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
        &[],
        "the pod identity of the service account",
    ),
    (&["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"], &[], "the role of the ECS task"),
];

/// The same for Azure, with the library's name for each kind.
const AZURE_CREDENTIALS: [(&[&str], &str, &str); 6] = [
    (&["AZURE_STORAGE_ACCOUNT_KEY"], "access_key", "AZURE_STORAGE_ACCOUNT_KEY"),
    (&["AZURE_STORAGE_ACCESS_KEY"], "access_key", "AZURE_STORAGE_ACCESS_KEY"),
    (&["AZURE_STORAGE_SAS_TOKEN"], "sas_token", "AZURE_STORAGE_SAS_TOKEN"),
    (&["AZURE_STORAGE_SAS_KEY"], "sas_token", "AZURE_STORAGE_SAS_KEY"),
    (&["AZURE_CLIENT_ID", "AZURE_TENANT_ID", "AZURE_CLIENT_SECRET"], "client_secret", "AZURE_CLIENT_SECRET"),
    (
        &["AZURE_CLIENT_ID", "AZURE_TENANT_ID", "AZURE_FEDERATED_TOKEN_FILE"],
        "workload_identity",
        "AZURE_CLIENT_ID and AZURE_FEDERATED_TOKEN_FILE",
    ),
];

pub(crate) struct Client {
    /// S3 has a second form, which sends checksums.
    forms: Vec<Arc<dyn ObjectStore>>,
    uses_second_form: AtomicBool,
    pub(crate) explainer: Explainer,
}

impl Client {
    pub(crate) fn store(&self) -> &Arc<dyn ObjectStore> {
        let uses_second_form = self.uses_second_form.load(Ordering::Relaxed);
        self.forms.last().filter(|_| uses_second_form).unwrap_or(&self.forms[0])
    }

    /// The form to try after `store` fails with `error`. Object Lock requires checksums; some stores reject them.
    pub(crate) fn alternative(
        &self,
        store: &Arc<dyn ObjectStore>,
        error: &object_store::Error,
    ) -> Option<&Arc<dyn ObjectStore>> {
        let is_invalid = Failure::of(error).and_then(Failure::code) == Some("InvalidRequest");
        self.forms.iter().find(|form| is_invalid && !Arc::ptr_eq(form, store))
    }

    pub(crate) fn prefer(&self, store: &Arc<dyn ObjectStore>) {
        self.uses_second_form.store(!Arc::ptr_eq(store, &self.forms[0]), Ordering::Relaxed);
    }
}

/// Everything that a client is built from, except for the content of the credentials file.
pub(crate) struct Inputs {
    /// It runs the connections on the store's threads.
    pub(crate) host: host::Host,
    pub(crate) settings: StoreSettings,
    pub(crate) location: BucketLocation,
    pub(crate) environment: Variables,
    pub(crate) caller: Caller,
    /// `weir.ssl.weak.certificates.enable`
    pub(crate) takes_weak: bool,
    /// The first transport of the stores that share their connections.
    pub(crate) shared_transport: Option<Arc<OnceLock<Transport>>>,
    pub(crate) granted: Option<GrantedAws>,
}

/// The forms of a client, its endpoint, and the name of its credentials.
type Built = (Vec<Arc<dyn ObjectStore>>, Endpoint, &'static str);

impl Inputs {
    /// The setting or option for the credentials file.
    fn file_setting(&self) -> &'static str {
        match self.caller {
            Caller::Broker => "weir.remote.storage.credentials.file",
            Caller::Command => "--credentials-file",
            Caller::Delivery => "the settings of the delivery",
        }
    }

    fn transport(&self, endpoint: &Endpoint, ca_file: Option<&str>) -> Result<Transport, String> {
        if let Some(first) = self.shared_transport.as_ref().and_then(|it| it.get()) {
            return Ok(first.sibling(endpoint.clone()));
        }
        let transport =
            Transport::new(&self.host, endpoint.clone(), ca_file, self.takes_weak, &self.environment)?;
        if let Some(shared) = &self.shared_transport {
            shared.get_or_init(|| transport.clone());
        }
        Ok(transport)
    }

    /// None if the setting is not set.
    pub(crate) fn read_file(&self) -> Result<Option<String>, String> {
        let path = &self.settings.credentials_file;
        let setting = self.file_setting();
        if path.is_empty() {
            return Ok(None);
        }
        // The value is not repeated: an operator may have set it to the key itself.
        let bytes = std::fs::read(path).map_err(|e| {
            format!("cannot read the file in {setting} ({e}): correct its path or its permissions")
        })?;
        let text =
            text_file::decode(&bytes).map_err(|e| format!("cannot read the file in {setting}: {e}"))?;
        Ok(Some(text.into_owned()))
    }

    /// If there is a credentials file, credentials in the environment are ignored.
    pub(crate) fn build(&self, file: Option<&str>) -> Result<Client, String> {
        let profile = self.environment.get("AWS_PROFILE").unwrap_or("default");
        let variables = file.map_or_else(|| self.environment.clone(), |text| Variables::parse(text, profile));
        let (forms, endpoint, credentials) = match self.location.service {
            Service::S3 => self.s3(&variables)?,
            Service::Google => self.google(file)?,
            Service::Azure => self.azure(&variables)?,
        };
        let explainer = Explainer {
            location: self.location.to_string(),
            endpoint: endpoint.to_string(),
            credentials: if file.is_some() { self.file_setting() } else { credentials },
            secrets: variables.secrets(),
            reports_refusals: self.caller == Caller::Delivery,
        };
        Ok(Client { forms, uses_second_form: AtomicBool::new(false), explainer })
    }

    /// The last resort. `remedy` names the usual credentials of the service.
    fn instance_metadata(&self, remedy: &str) -> Result<&'static str, String> {
        let location = &self.location;
        let file = self.file_setting();
        match (self.settings.uses_instance_metadata, self.caller) {
            (_, Caller::Delivery) => Err(format!("there are no credentials for {location}: set {remedy}")),
            _ if !self.settings.credentials_file.is_empty() => {
                Err(format!("the file in {file} has no credentials for {location}: it must set {remedy}"))
            }
            (true, Caller::Broker) => {
                Ok("the role of this machine (weir.remote.storage.instance.metadata.enable)")
            }
            (true, Caller::Command) => Ok("the role of this machine (--instance-metadata)"),
            (false, Caller::Broker) => Err(format!(
                "there are no credentials for {location}: set {remedy} in the environment, or set {file}, or set \
                 weir.remote.storage.instance.metadata.enable=true to use the role of this machine"
            )),
            (false, Caller::Command) => Err(format!(
                "there are no credentials for {location}, and this command does not use those of the brokers: set \
                 {remedy} in its environment, or add {file}, or add --instance-metadata to use the role of this machine"
            )),
        }
    }

    /// The endpoint of the setting, or else of the first of these variables.
    fn endpoint(&self, variables: &[&str]) -> Result<Option<Endpoint>, String> {
        let setting = Some((self.settings.endpoint.as_str(), ENDPOINT)).filter(|(text, _)| !text.is_empty());
        let found =
            setting.or_else(|| variables.iter().find_map(|name| Some((self.environment.get(name)?, *name))));
        found.map(|(text, source)| Endpoint::parse(text, source)).transpose()
    }

    fn s3(&self, variables: &Variables) -> Result<Built, String> {
        let bucket = &self.location.bucket;
        let environment = &self.environment;
        let region = Some(self.settings.region.as_str()).filter(|it| !it.is_empty());
        let region =
            region.or(environment.first(&["AWS_REGION", "AWS_DEFAULT_REGION"])).unwrap_or("us-east-1");
        if !is_name(region) {
            return Err(
                "weir.remote.storage.region or AWS_REGION is not valid: use a name like eu-west-1".to_owned()
            );
        }
        let (server, has_bucket_in_host) = match self
            .endpoint(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"])?
        {
            Some(it) => (it.to_string(), environment.get("AWS_VIRTUAL_HOSTED_STYLE_REQUEST") == Some("true")),
            // Amazon's certificates do not match a bucket name with dots.
            None => (format!("https://s3.{region}.amazonaws.com"), !bucket.contains(['.', '_'])),
        };
        let server = if has_bucket_in_host { with_bucket_in_host(&server, bucket) } else { server };
        let endpoint = Endpoint::parse(&server, ENDPOINT)?;
        let transport = self.transport(&endpoint, environment.get("AWS_CA_BUNDLE"))?;
        let mut builder = AmazonS3Builder::new()
            .with_bucket_name(bucket)
            .with_region(region)
            .with_endpoint(server)
            .with_virtual_hosted_style_request(has_bucket_in_host)
            .with_client_options(options())
            .with_retry(RETRY)
            .with_http_connector(transport.clone());
        if variables.first(&AWS_KEYS).is_some() && !variables.has_all(&AWS_KEYS) {
            return Err(format!(
                "the credentials for {} are incomplete: set {}",
                self.location, AWS_CREDENTIALS[0].2
            ));
        }
        let kind = AWS_CREDENTIALS.iter().find(|kind| variables.has_all(kind.0));
        let (required, optional, name) = match (&self.granted, kind) {
            (Some(granted), _) if kind.is_none() || granted.is_role() => {
                builder = builder.with_credentials(Arc::new(granted.clone()));
                (&[][..], &[][..], "the granted credentials")
            }
            (_, Some(kind)) => *kind,
            (_, None) => (&[][..], &[][..], self.instance_metadata(AWS_CREDENTIALS[0].2)?),
        };
        let encryption = configured(&encryption(variables, environment), &[ENCRYPTION, KMS_KEY])?;
        for (key, value) in [configured(variables, &[required, optional].concat())?, encryption].concat() {
            builder = builder.with_config(key, value);
        }
        let invalid =
            |_| "AWS_SERVER_SIDE_ENCRYPTION is not valid: use AES256, aws:kms or aws:kms:dsse".to_owned();
        let source = Arc::clone(builder.clone().build().map_err(invalid)?.credentials());
        let builder = builder.with_credentials(Lasting::provider(source, &transport));
        let with_checksum = |checksum| builder.clone().with_checksum_algorithm(checksum);
        let builders = match checksum(variables.get(CHECKSUM).or(environment.get(CHECKSUM))) {
            Some(checksum) => vec![with_checksum(checksum)],
            None => vec![builder.clone(), with_checksum(Checksum::SHA256)],
        };
        let forms = builders.into_iter().map(|it| Ok(Arc::new(it.build()?) as Arc<dyn ObjectStore>));
        Ok((forms.collect::<object_store::Result<_>>().map_err(invalid)?, endpoint, name))
    }

    fn google(&self, file: Option<&str>) -> Result<Built, String> {
        const VARIABLE: &str = "GOOGLE_APPLICATION_CREDENTIALS";
        let default = || Endpoint::parse("https://storage.googleapis.com", ENDPOINT);
        let endpoint = self.endpoint(&[])?.map_or_else(default, Ok)?;
        let transport = self.transport(&endpoint, None)?;
        let builder = GoogleCloudStorageBuilder::new()
            .with_bucket_name(&self.location.bucket)
            .with_base_url(&endpoint.to_string())
            // Batches use Google's JSON API, which an endpoint for its XML API need not have.
            .with_disable_bulk_delete(true)
            .with_client_options(options())
            .with_retry(RETRY)
            .with_http_connector(transport.clone());
        let key = self.environment.get("GOOGLE_SERVICE_ACCOUNT_KEY");
        let (builder, name) = match (file, key, self.environment.get(VARIABLE)) {
            (Some(key), ..) => (builder.with_service_account_key(key), self.file_setting()),
            (None, Some(key), _) => (builder.with_service_account_key(key), "GOOGLE_SERVICE_ACCOUNT_KEY"),
            (None, None, Some(path)) => (builder.with_application_credentials(path), VARIABLE),
            (None, None, None) => (builder, self.instance_metadata(VARIABLE)?),
        };
        // The library's error can quote the key.
        let invalid =
            |_| format!("cannot read a key from {name}: provide the JSON key of a Google service account");
        let source = Arc::clone(builder.clone().build().map_err(invalid)?.credentials());
        let store =
            builder.with_credentials(Lasting::provider(source, &transport)).build().map_err(invalid)?;
        Ok((vec![Arc::new(store)], endpoint, name))
    }

    fn azure(&self, variables: &Variables) -> Result<Built, String> {
        const ACCOUNT: [&str; 2] = ["AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT"];
        let endpoint = self.endpoint(&[])?;
        // An emulator has the account in the path.
        let of_endpoint =
            endpoint.as_ref().map(|it| it.host().split_once(".blob.").map_or(it.path(), |it| it.0));
        let account = variables.first(&ACCOUNT).or(self.environment.first(&ACCOUNT)).or(of_endpoint);
        let account = account.filter(|name| is_name(name)).map(str::to_owned).ok_or_else(|| {
            format!(
                "the storage account of {} is unknown: set {ENDPOINT} to https://ACCOUNT.blob.core.windows.net, or set \
                 AZURE_STORAGE_ACCOUNT_NAME",
                self.location
            )
        })?;
        let default = || Endpoint::parse(&format!("https://{account}.blob.core.windows.net"), ENDPOINT);
        let endpoint = endpoint.map_or_else(default, Ok)?;
        let (required, kind, name) = match AZURE_CREDENTIALS.iter().find(|kind| variables.has_all(kind.0)) {
            Some(kind) => *kind,
            None => (
                &["AZURE_CLIENT_ID"][..],
                "managed_identity",
                self.instance_metadata(AZURE_CREDENTIALS[0].2)?,
            ),
        };
        let transport = self.transport(&endpoint, None)?;
        let mut builder = MicrosoftAzureBuilder::new()
            .with_account(account)
            .with_container_name(&self.location.bucket)
            .with_endpoint(endpoint.to_string())
            .with_config(AzureConfigKey::CredentialType, kind)
            .with_client_options(options())
            .with_retry(RETRY)
            .with_http_connector(transport.clone());
        for (key, value) in configured(variables, &[required, &["AZURE_AUTHORITY_HOST"]].concat())? {
            builder = builder.with_config(key, value);
        }
        let invalid = |_| format!("{name} is malformed: copy it again from the storage account");
        let source = Arc::clone(builder.clone().build().map_err(invalid)?.credentials());
        let store =
            builder.with_credentials(Lasting::provider(source, &transport)).build().map_err(invalid)?;
        Ok((vec![Arc::new(store)], endpoint, name))
    }
}

/// A key without a type of encryption selects `aws:kms`, because the library would ignore the key.
fn encryption(file: &Variables, environment: &Variables) -> Variables {
    let [kind, key] = [ENCRYPTION, KMS_KEY].map(|name| file.get(name).or(environment.get(name)));
    if kind == Some("AES256") && key.is_some() {
        tracing::warn!(
            "{KMS_KEY} cannot be used with AES256, so S3 rejects writes: set {ENCRYPTION} to aws:kms"
        );
    }
    let set = [(ENCRYPTION, kind.or(key.map(|_| "aws:kms"))), (KMS_KEY, key)];
    set.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned()))).collect()
}

fn checksum(name: Option<&str>) -> Option<Checksum> {
    Some(name?.parse().unwrap_or_else(|()| {
        tracing::warn!("{CHECKSUM} is not supported, so SHA256 is used: set it to SHA256 or CRC64NVME");
        Checksum::SHA256
    }))
}

pub(crate) fn options() -> ClientOptions {
    ClientOptions::new().with_allow_http(true).with_default_content_type("application/octet-stream")
}

/// The library's keys and the values of those variables that are set. The library panics if a value cannot be a header.
pub(crate) fn configured<K: std::str::FromStr>(
    variables: &Variables,
    names: &[&str],
) -> Result<Vec<(K, String)>, String> {
    let set = names.iter().filter_map(|name| Some((name, variables.get(name)?)));
    set.map(|(name, value)| {
        let key = name.to_lowercase().parse().ok().expect("the library knows the variables in this file");
        if name.ends_with("_FILE") || value.chars().all(|c| c.is_ascii_graphic()) {
            Ok((key, value.to_owned()))
        } else {
            Err(format!("{name} contains a space or another invalid character: correct it"))
        }
    })
    .collect()
}
