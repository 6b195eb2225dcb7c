//! `weir schema`: manages the subjects of any registry with Confluent's REST API.

pub mod connection;
mod discovery;
mod dry_run;
pub(crate) mod file;
mod import;
mod show;

use admin::registry::{Deleted, RegistryClient, RegistryError, Version, VersionName, codes};
use host::Host;
use schemas::compatibility::Level;
use serde_json::Value;

use crate::cli::{SchemaCommand, SchemaFileArgs};
use crate::output::{Output, printable};
use connection::{Registry, Settings};

/// The number of requests that a command has in flight.
const CONCURRENCY: usize = 8;

enum Failure {
    Registry(RegistryError),
    Other(String),
}

impl From<RegistryError> for Failure {
    fn from(error: RegistryError) -> Failure {
        Failure::Registry(error)
    }
}

impl From<String> for Failure {
    fn from(text: String) -> Failure {
        Failure::Other(text)
    }
}

pub async fn run(
    host: Host,
    settings: Settings,
    mut command: SchemaCommand,
    is_dry_run: bool,
) -> Result<Output, String> {
    let registry = settings.connect(&host).await?;
    let client = &registry.client;
    split_version(client, &mut command).await?;
    let result = match command {
        _ if is_dry_run => Box::pin(dry_run::run(client, command)).await,
        SchemaCommand::List { prefix, deleted } => show::subjects(client, prefix.as_deref(), deleted).await,
        SchemaCommand::Versions { subject, deleted } => show::versions(client, &subject, deleted).await,
        SchemaCommand::Show { subject, id: Some(id), .. } => {
            show::by_id(client, id, subject.as_deref()).await
        }
        SchemaCommand::Show { subject, version, id: None } => {
            show::by_version(client, &subject.unwrap_or_default(), version).await
        }
        SchemaCommand::Diff { subject, old, new, file } => {
            show::differences(client, &subject, (old, new), file.as_deref()).await
        }
        SchemaCommand::Register(args) => register(client, &args).await,
        SchemaCommand::Check { schema, version } => check(client, &schema, version).await,
        SchemaCommand::Delete { subject, version, permanent } => {
            delete(&registry, &subject, version, permanent).await
        }
        SchemaCommand::Compatibility { subject, set, reset } => {
            compatibility(client, subject.as_deref(), set, reset).await
        }
        SchemaCommand::Mode { subject, set, force, reset } => {
            mode(client, subject.as_deref(), set.map(|mode| (mode, force)), reset).await
        }
        SchemaCommand::Import(args) => {
            let source =
                settings.of_source(&args.source, args.source_config.as_deref())?.connect(&host).await?;
            return Box::pin(import::run(&host, &source, &registry, args.dry_run)).await;
        }
    };
    result.map_err(|failure| match failure {
        Failure::Registry(error) => registry.explain(&error),
        Failure::Other(text) => text,
    })
}

/// Reads `SUBJECT@VERSION`, unless a subject has this whole name.
async fn split_version(client: &RegistryClient, command: &mut SchemaCommand) -> Result<(), String> {
    let (SchemaCommand::Show { subject: Some(subject), version: Version::Latest, id: None }
    | SchemaCommand::Delete { subject, version: None, .. }) = command
    else {
        return Ok(());
    };
    if !subject.contains('@')
        || !client
            .versions(subject, Deleted::Included)
            .await
            .is_err_and(|error| error.is_not_found() || error.is_denied())
    {
        return Ok(());
    }
    let named = VersionName::parse(subject)?;
    if named.subject != *subject {
        *subject = named.subject;
        match command {
            SchemaCommand::Show { version, .. } => *version = named.version,
            SchemaCommand::Delete { version, .. } => *version = Some(named.version),
            _ => {}
        }
    }
    Ok(())
}

async fn register(client: &RegistryClient, args: &SchemaFileArgs) -> Result<Output, Failure> {
    let subject = args.subject.as_str();
    let schema = file::definition(client, args).await?;
    let before = match client.versions(subject, Deleted::Hidden).await {
        Err(error) if error.is_not_found() => Vec::new(),
        versions => versions?,
    };
    let id = match client.register(subject, &schema, args.normalize).await {
        Err(error) if error.status() == Some(409) => {
            let reasons = client.check(subject, None, &schema, args.normalize).await.map(|it| it.reasons());
            let reasons = reasons.ok().filter(|reasons| !reasons.is_empty()).ok_or(error)?;
            return Err(refusal(subject, &reasons));
        }
        id => id?,
    };
    // The schema is registered, so the command succeeds even if it cannot find out the version.
    let usages = client.usages(id, Some(subject), Deleted::Hidden).await.unwrap_or_default();
    let own = admin::registry::unqualified(subject);
    let is_own = |usage: &(String, i32)| admin::registry::unqualified(&usage.0) == own;
    let version = usages.into_iter().filter(is_own).map(|(_, version)| version).max();
    let mut output = Output::new(&["subject", "version", "id", "created"]);
    let is_new = version.map(|version| !before.contains(&version));
    output.row(vec![subject.into(), version.into(), id.into(), is_new.into()]);
    Ok(output)
}

fn refusal(subject: &str, reasons: &[String]) -> Failure {
    let lines: String = reasons.iter().map(|reason| format!("\n  {}", printable(reason))).collect();
    format!("{}:{lines}", incompatible(subject)).into()
}

fn incompatible(subject: &str) -> String {
    format!("the schema is not compatible with the subject {}", printable(subject))
}

async fn check(
    client: &RegistryClient,
    args: &SchemaFileArgs,
    version: Option<Version>,
) -> Result<Output, Failure> {
    let subject = args.subject.as_str();
    let schema = file::definition(client, args).await?;
    let verdict = client.check(subject, version, &schema, args.normalize).await?;
    let (level, _) = client.level(Some(subject)).await?;
    let facts = vec![
        ("subject", subject.into()),
        ("level", level.name().into()),
        ("compatible", verdict.is_compatible.into()),
    ];
    let mut output = Output::about("reasons", facts, &["reason"]);
    verdict.reasons().into_iter().for_each(|reason| output.row(vec![reason.into()]));
    if !verdict.is_compatible {
        output.failure(incompatible(subject));
    } else if client.versions(subject, Deleted::Hidden).await.is_err_and(|error| error.is_not_found()) {
        output
            .note(format!("the subject {} has no versions, so any valid schema passes", printable(subject)));
    }
    Ok(output)
}

async fn delete(
    registry: &Registry,
    subject: &str,
    version: Option<Version>,
    permanent: bool,
) -> Result<Output, Failure> {
    let client = &registry.client;
    // After the first step, another version is the latest.
    let version = match version {
        Some(Version::Latest) => {
            Some(Version::Number(client.version(subject, Version::Latest, Deleted::Hidden).await?.version))
        }
        other => other,
    };
    let mut versions = match client.delete(subject, version, false).await {
        Err(error) if error.is_soft_deleted() && permanent => Vec::new(),
        Err(error) if error.is_soft_deleted() => {
            return Err("it is already soft-deleted; add --permanent to delete it permanently"
                .to_owned()
                .into());
        }
        Err(error) if error.code() == Some(codes::REFERENCED) => {
            let advice = "`weir schema show` names the schemas that refer to a version";
            return Err(format!("{}; {advice}", registry.explain(&error)).into());
        }
        versions => versions?,
    };
    if permanent {
        let failed = |error| format!("it is soft-deleted, but not permanently: {}", registry.explain(&error));
        versions = client.delete(subject, version, true).await.map_err(failed)?;
    }
    let mut output = Output::new(&["subject", "version", "permanent"]);
    versions
        .into_iter()
        .for_each(|version| output.row(vec![subject.into(), version.into(), permanent.into()]));
    Ok(output)
}

async fn compatibility(
    client: &RegistryClient,
    subject: Option<&str>,
    set: Option<Level>,
    reset: bool,
) -> Result<Output, Failure> {
    if let Some(level) = set {
        client.set_level(subject, level).await?;
    } else if reset {
        client.reset_level(subject).await?;
    }
    let (level, is_own) = client.level(subject).await?;
    Ok(setting("level", subject, level.name().into(), is_own && !reset))
}

/// `set` is the new mode, and whether to force it.
async fn mode(
    client: &RegistryClient,
    subject: Option<&str>,
    set: Option<(String, bool)>,
    reset: bool,
) -> Result<Output, Failure> {
    if let Some((mode, force)) = set {
        client.set_mode(subject, &mode.to_ascii_uppercase(), force).await?;
    } else if let Some(subject) = subject.filter(|_| reset) {
        client.delete_mode(subject).await?;
    }
    let (mode, is_own) = client.mode(subject).await?;
    Ok(setting("mode", subject, mode.into(), is_own))
}

fn setting(name: &'static str, subject: Option<&str>, value: Value, is_own: bool) -> Output {
    let mut output = Output::new(&["subject", name, "inherited"]);
    output.row(vec![subject.into(), value, (subject.is_some() && !is_own).into()]);
    output
}
