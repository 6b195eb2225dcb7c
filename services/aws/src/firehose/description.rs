//! The stored arguments of a stream. AWS has one form for creating a destination, one for updating and one for describing.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::arguments::{
    Bucket, Common, Http, Iceberg, Objects, Redshift, Search, Source, Splunk, StreamEncryption,
};
use super::member::{Argument, Member, Members};
use crate::deliveries::Managed;
use crate::error::{Kind, Result};
use crate::input::{Input, seconds};
use crate::request::Request;

const OBJECTS: &str = "ExtendedS3";
pub(super) const ELASTICSEARCH: &str = "Elasticsearch";
const PRODUCTS: [&str; 8] = [
    OBJECTS,
    "S3",
    "HttpEndpoint",
    "Amazonopensearchservice",
    ELASTICSEARCH,
    "Splunk",
    "Redshift",
    "Iceberg",
];

/// The names of the members that differ between the forms.
struct Form {
    suffix: &'static str,
    bucket: &'static str,
    backup: &'static str,
    network: &'static str,
}

const CREATION: Form = Form {
    suffix: "Configuration",
    bucket: "S3Configuration",
    backup: "S3BackupConfiguration",
    network: "VpcConfiguration",
};
const UPDATE: Form = Form { suffix: "Update", bucket: "S3Update", backup: "S3BackupUpdate", ..CREATION };
const DESCRIPTION: Form = Form {
    suffix: "Description",
    bucket: "S3DestinationDescription",
    backup: "S3BackupDescription",
    network: "VpcConfigurationDescription",
};

pub(super) enum Product {
    Objects(Box<Objects>),
    Http(Box<Http>),
    Search(Box<Search>),
    Splunk(Box<Splunk>),
    Redshift(Box<Redshift>),
    Iceberg(Box<Iceberg>),
}

pub(super) struct Destination {
    /// One of `PRODUCTS`, except for `S3`.
    pub(super) name: String,
    pub(super) product: Product,
    pub(super) common: Common,
    /// With `Product::Objects`, its members are those of the destination itself.
    pub(super) bucket: Member<Bucket>,
    pub(super) backup: Member<Bucket>,
    pub(super) network: Member<Value>,
}

pub(super) struct Definition {
    pub(super) kind: String,
    pub(super) source: Member<Source>,
    pub(super) encryption: Member<StreamEncryption>,
    pub(super) destination: Box<Destination>,
    pub(super) version: u64,
    pub(super) created_ms: i64,
    pub(super) updated_ms: Option<i64>,
}

/// The arguments have the form for creating.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Stored {
    kind: String,
    source: Value,
    encryption: Value,
    product: String,
    destination: Value,
    version: u64,
    created_ms: i64,
    updated_ms: Option<i64>,
}

impl Product {
    /// The values of `S3BackupMode` without and with a backup of all records.
    pub(super) fn backup_modes(&self) -> [&'static str; 2] {
        match self {
            Product::Objects(_) | Product::Redshift(_) => ["Disabled", "Enabled"],
            Product::Http(_) | Product::Iceberg(_) => ["FailedDataOnly", "AllData"],
            Product::Search(_) => ["FailedDocumentsOnly", "AllDocuments"],
            Product::Splunk(_) => ["FailedEventsOnly", "AllEvents"],
        }
    }

    fn members(&self) -> &dyn Members {
        match self {
            Product::Objects(own) => &**own,
            Product::Http(own) => &**own,
            Product::Search(own) => &**own,
            Product::Splunk(own) => &**own,
            Product::Redshift(own) => &**own,
            Product::Iceberg(own) => &**own,
        }
    }

    fn take_from(&mut self, input: Input<'_>) -> Result<()> {
        match self {
            Product::Objects(own) => {
                if input.get(own.conversion.name).given().is_some() {
                    own.conversion.edit().is_on.set(true);
                }
                own.take_from(input)
            }
            Product::Search(own) => {
                if [own.domain.name, own.url.name].iter().any(|name| input.get(name).given().is_some()) {
                    own.domain.clear();
                    own.url.clear();
                }
                own.take_from(input)
            }
            Product::Http(own) => own.take_from(input),
            Product::Splunk(own) => own.take_from(input),
            Product::Redshift(own) => own.take_from(input),
            Product::Iceberg(own) => own.take_from(input),
        }
    }
}

fn update_bucket(
    bucket: &mut Member<Bucket>,
    input: Input<'_>,
    update: fn(&mut Bucket, Input<'_>) -> Result<()>,
) -> Result<()> {
    let Some(input) = input.given() else { return Ok(()) };
    if bucket.given().is_none() {
        let bucket = bucket.edit();
        bucket.hints.edit().size_mib.set(5);
        bucket.hints.edit().interval_s.set(300);
        bucket.compression.set("UNCOMPRESSED");
        bucket.encryption.edit().0.none.set("NoEncryption");
        bucket.logging.edit().is_on.set(false);
    }
    update(bucket.edit(), input)
}

impl Destination {
    /// It has the defaults of AWS.
    fn new(name: &str) -> Destination {
        let mut product = match name {
            OBJECTS => Product::Objects(Box::default()),
            "HttpEndpoint" => Product::Http(Box::default()),
            "Splunk" => Product::Splunk(Box::default()),
            "Redshift" => Product::Redshift(Box::default()),
            "Iceberg" => Product::Iceberg(Box::default()),
            _ => Product::Search(Box::default()),
        };
        let mut common = Common::default();
        common.hints.edit().size_mib.set(5);
        common.hints.edit().interval_s.set(300);
        common.logging.edit().is_on.set(false);
        common.processing.edit().is_on.set(false);
        common.processing.edit().processors.edit();
        common.retries.edit().duration_s.set(300);
        common.backup_mode.set(product.backup_modes()[0]);
        match &mut product {
            Product::Objects(_) => common.retries.clear(),
            Product::Http(own) => own.request.edit().encoding.set("NONE"),
            Product::Search(own) => own.rotation.set("OneDay"),
            Product::Splunk(own) => {
                own.ack_timeout_s.set(180);
                common.hints.edit().interval_s.set(60);
            }
            Product::Redshift(_) => common.retries.edit().duration_s.set(3600),
            Product::Iceberg(_) => {}
        }
        Destination {
            name: name.to_owned(),
            product,
            common,
            bucket: Member::new(CREATION.bucket),
            backup: Member::new(CREATION.backup),
            network: Member::new(CREATION.network),
        }
    }

    /// Takes the forms for creating and for updating, because that for updating Iceberg mixes them.
    fn update(&mut self, input: Input<'_>) -> Result<()> {
        if input.get(self.common.processing.name).given().is_some() {
            self.common.processing.edit().is_on.set(true);
        }
        let either =
            |first: &'static str, second: &'static str| input.get(first).given().unwrap_or(input.get(second));
        let own_names = [CREATION.backup, UPDATE.backup, CREATION.network];
        let mut known = [&own_names[..], self.common.names(), self.product.members().names()].concat();
        let of_bucket = if self.name == OBJECTS {
            known.extend(self.bucket.names());
            update_bucket(&mut self.bucket, input, Bucket::take_from)
        } else {
            known.extend([CREATION.bucket, UPDATE.bucket]);
            update_bucket(&mut self.bucket, either(CREATION.bucket, UPDATE.bucket), Bucket::update)
        };
        of_bucket
            .and(update_bucket(&mut self.backup, either(CREATION.backup, UPDATE.backup), Bucket::update))
            .and(self.network.update(input.get(CREATION.network)))
            .and(self.common.take_from(input))
            .and(self.product.take_from(input))?;
        input.reject_others(&known.join(" "))
    }

    fn in_form(&self, form: &Form) -> Value {
        let mut object = Map::new();
        if self.name == OBJECTS {
            self.bucket.write_to(&mut object);
        } else {
            self.bucket.write_as(form.bucket, &mut object);
        }
        self.backup.write_as(form.backup, &mut object);
        self.network.write_as(form.network, &mut object);
        self.common.write_to(&mut object);
        self.product.members().write_to(&mut object);
        object.into()
    }
}

impl Definition {
    /// It has no destination yet.
    pub(super) fn new(kind: &str, created_ms: i64) -> Definition {
        Definition::read(Stored { kind: kind.to_owned(), version: 1, created_ms, ..Stored::default() })
    }

    pub(super) fn of(stream: &Managed) -> Definition {
        Definition::read(serde_json::from_value(stream.arguments()).unwrap_or_default())
    }

    fn read(stored: Stored) -> Definition {
        let mut definition = Definition {
            source: Member::new(match stored.kind.as_str() {
                super::DIRECT => "DirectPutSourceConfiguration",
                super::MSK => "MSKSourceConfiguration",
                _ => "KinesisStreamSourceConfiguration",
            }),
            kind: stored.kind,
            encryption: Member::new("DeliveryStreamEncryptionConfigurationInput"),
            destination: Box::new(Destination::new(&stored.product)),
            version: stored.version,
            created_ms: stored.created_ms,
            updated_ms: stored.updated_ms,
        };
        // Another release may have stored members that this one rejects. They are left out.
        let _ = definition.source.update(Input::of(&stored.source));
        let _ = definition.encryption.update(Input::of(&stored.encryption));
        let _ = definition.destination.update(Input::of(&stored.destination));
        definition
    }

    /// Merges the request's destination into the stored one. `others` names the further arguments of the request.
    pub(super) fn take_destination(&mut self, request: &Request, others: &[&str]) -> Result<()> {
        let form = if self.destination.name.is_empty() { CREATION } else { UPDATE };
        let names = PRODUCTS.map(|product| format!("{product}Destination{}", form.suffix));
        Input::of(&request.arguments.json).reject_others(&format!(
            "{} {}",
            others.join(" "),
            names.join(" ")
        ))?;
        let given: Vec<_> =
            names.iter().zip(PRODUCTS).filter(|(name, _)| request.get(name).json.is_object()).collect();
        let [(name, product)] = given[..] else {
            return Kind::Invalid.fail("Exactly one destination is required");
        };
        let product = if product == "S3" { OBJECTS } else { product };
        if product != self.destination.name {
            *self.destination = Destination::new(product);
        }
        self.destination.update(request.get(name))
    }

    pub(super) fn without_secrets(&self) -> Value {
        json!(Stored {
            kind: self.kind.clone(),
            source: self.source.given().map(|it| it.to_json()).into(),
            encryption: self.encryption.given().map(|it| it.to_json()).into(),
            product: self.destination.name.clone(),
            destination: self.destination.in_form(&CREATION),
            version: self.version,
            created_ms: self.created_ms,
            updated_ms: self.updated_ms,
        })
    }

    pub(super) fn describe_destination(&self) -> Value {
        let own = self.destination.in_form(&DESCRIPTION);
        json!({
            "DestinationId": super::DESTINATION_ID,
            format!("{}Destination{}", self.destination.name, DESCRIPTION.suffix): own,
            "S3DestinationDescription": (self.destination.name == OBJECTS).then_some(&own),
        })
    }

    pub(super) fn describe_source(&self) -> Option<Value> {
        let mut source = self.source.given()?.to_json();
        source["DeliveryStartTimestamp"] = seconds(self.created_ms).into();
        Some(json!({self.source.name.replace(CREATION.suffix, DESCRIPTION.suffix): source}))
    }

    pub(super) fn describe_encryption(&self) -> Value {
        let mut encryption = self.encryption.to_json();
        encryption["Status"] = self.encryption.given().map_or("DISABLED", |_| "ENABLED").into();
        encryption
    }
}
