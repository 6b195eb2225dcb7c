//! The dry runs of `weir schema`. The API of a registry cannot validate a change, so they read what decides it.

use admin::registry::{Deleted, RegistryClient, Version};

use super::{Failure, file, refusal, setting};
use crate::cli::{SchemaCommand, SchemaFileArgs};
use crate::output::{Output, printable};

pub(super) async fn run(client: &RegistryClient, command: SchemaCommand) -> Result<Output, Failure> {
    match command {
        SchemaCommand::Register(args) => register(client, &args).await,
        SchemaCommand::Delete { subject, version, permanent } => {
            delete(client, &subject, version, permanent).await
        }
        SchemaCommand::Compatibility { subject, set, reset } => {
            let subject = subject.as_deref();
            if set.is_some() || reset {
                check_mode(client, subject, &["READWRITE", "IMPORT"]).await?;
            }
            let (level, is_own) = client.level(subject.filter(|_| !reset)).await?;
            Ok(setting(
                "level",
                subject,
                set.unwrap_or(level).name().into(),
                set.is_some() || is_own && !reset,
            ))
        }
        SchemaCommand::Mode { subject, set, force, reset } => {
            let subject = subject.as_deref();
            let (old, is_own) = client.mode(subject.filter(|_| !reset)).await?;
            let new = set.as_ref().unwrap_or(&old).to_ascii_uppercase();
            if new == "IMPORT" && new != old && !force {
                let all = client.subjects(subject, Deleted::Hidden).await?;
                if all.iter().any(|name| subject.is_none_or(|subject| subject == name)) {
                    return Err("schemas exist, so the mode IMPORT needs --force".to_owned().into());
                }
            }
            Ok(setting("mode", subject, new.into(), set.is_some() || is_own && !reset))
        }
        _ => unreachable!("the other commands lack the shared option --dry-run"),
    }
}

/// A user who may not read the mode may still be allowed to make the change.
async fn check_mode(client: &RegistryClient, subject: Option<&str>, allowed: &[&str]) -> Result<(), Failure> {
    match client.mode(subject).await {
        Ok((mode, _)) if !allowed.contains(&mode.as_str()) => {
            Err(format!("the mode {} refuses this change; see `weir schema mode`", printable(&mode)).into())
        }
        _ => Ok(()),
    }
}

async fn register(client: &RegistryClient, args: &SchemaFileArgs) -> Result<Output, Failure> {
    let subject = args.subject.as_str();
    let schema = file::definition(client, args).await?;
    let present = client.look_up(subject, &schema, args.normalize).await?;
    if present.is_none() {
        check_mode(client, Some(subject), &["READWRITE"]).await?;
        let verdict = client.check(subject, None, &schema, args.normalize).await?;
        if !verdict.is_compatible {
            return Err(refusal(subject, &verdict.reasons()));
        }
    }
    Ok(Output::single(&[
        ("subject", subject.into()),
        ("version", present.as_ref().map(|it| it.version).into()),
        ("id", present.as_ref().map(|it| it.id).into()),
        ("created", present.is_none().into()),
    ]))
}

async fn delete(
    client: &RegistryClient,
    subject: &str,
    version: Option<Version>,
    permanent: bool,
) -> Result<Output, Failure> {
    check_mode(client, Some(subject), &["READWRITE", "IMPORT"]).await?;
    let deleted = Deleted::included_if(permanent && version != Some(Version::Latest));
    let numbers = match version {
        Some(version) => vec![client.version(subject, version, deleted).await?.version],
        None => client.versions(subject, deleted).await?,
    };
    let mut output = Output::new(&["subject", "version", "permanent"]);
    for number in numbers {
        output.row(vec![subject.into(), number.into(), permanent.into()]);
        match client.referenced_by(subject, Version::Number(number)).await {
            Err(error) if !error.is_not_found() => return Err(error.into()),
            Ok(ids) if !ids.is_empty() => {
                output.failure(format!("the schemas {ids:?} refer to version {number}"))
            }
            _ => {}
        }
    }
    Ok(output)
}
