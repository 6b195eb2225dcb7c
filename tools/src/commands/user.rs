//! `weir user`: manages SCRAM users and access keys. The command sends only the salted password to the cluster.

use std::num::NonZeroU32;
use std::path::Path;

use admin::{Client, ErrorKind, access_keys, pasted, users};
use protocol::calendar::in_utc;
use protocol::scram::ScramMechanism;

use crate::cli::{KeyCommand, PasswordArgs, UserCommand};
use crate::output::Output;
use crate::user_files;

/// Runs the command and returns its output.
pub async fn run(client: Client, command: UserCommand) -> Result<Output, String> {
    match command {
        UserCommand::List => list(&client).await,
        UserCommand::Describe { name } => describe(&client, pasted::name(&name)).await,
        UserCommand::Create(args) => {
            let name = pasted::name(&args.name);
            if users::list(&client).await?.iter().any(|it| it.user == *name) {
                return Err(format!("the user {name} already exists; `weir user set` changes the password"));
            }
            set(&client, &args).await
        }
        UserCommand::Set(args) => set(&client, &args).await,
        UserCommand::Key(command) => key(&client, command).await,
        UserCommand::Delete { name } => delete(&client, &name).await,
    }
}

async fn list(client: &Client) -> Result<Output, String> {
    let mut output = Output::new(&["user", "mechanism", "iterations"]);
    for user in users::list(client).await? {
        for info in user.credential_infos {
            let mechanism = ScramMechanism::from_code(info.mechanism).map_or("unknown", ScramMechanism::name);
            output.row(vec![user.user.to_string().into(), mechanism.into(), info.iterations.into()]);
        }
    }
    // Kafka has no such keys.
    if access_keys::list(client).await.is_ok_and(|keys| !keys.is_empty()) {
        output.note("users also have access keys; see `weir user key list`");
    }
    Ok(output)
}

async fn describe(client: &Client, name: &str) -> Result<Output, String> {
    let keys = match access_keys::list(client).await {
        Err(error) if error.kind() == ErrorKind::Unsupported => Vec::new(),
        keys => keys?,
    };
    let keys: Vec<String> = keys.into_iter().filter(|key| key.user == name).map(|key| key.id).collect();
    let user = users::list(client).await?.into_iter().find(|it| it.user == *name);
    if user.is_none() && keys.is_empty() {
        return Err(format!("there is no user {name}; see `weir user list`"));
    }
    let facts = vec![("user", name.into()), ("access_keys", keys.into())];
    let mut output = Output::about("mechanisms", facts, &["mechanism", "iterations"]);
    for info in user.unwrap_or_default().credential_infos {
        let mechanism = ScramMechanism::from_code(info.mechanism).map(ScramMechanism::name);
        output.row(vec![mechanism.into(), info.iterations.into()]);
    }
    Ok(output)
}

async fn set(client: &Client, args: &PasswordArgs) -> Result<Output, String> {
    let PasswordArgs { name, password_file, mechanisms, iterations } = args;
    let name = pasted::name(name);
    let allowed = ScramMechanism::ITERATIONS_MIN..=ScramMechanism::ITERATIONS_MAX;
    let iterations = NonZeroU32::new(*iterations).filter(|it| allowed.contains(&it.get().cast_signed()));
    let iterations = iterations.ok_or("--iterations must be 4096 to 16384")?;
    let is_made_up = password_file.is_none();
    let password = match password_file {
        Some(path) => read_password(path)?,
        None => users::generate_password(&client.host),
    };
    let chosen: Vec<ScramMechanism> = mechanisms.iter().map(|mechanism| (*mechanism).into()).collect();
    let mechanisms = if chosen.is_empty() { ScramMechanism::ALL.to_vec() } else { chosen };
    users::set(client, users::credentials(&client.host, name, &password, &mechanisms, iterations)).await?;
    let mut output = Output::new(&["user", "mechanisms", "password"]);
    let names: Vec<&str> = mechanisms.iter().map(|mechanism| mechanism.name()).collect();
    let shown = if is_made_up { password } else { "as given".to_owned() };
    output.row(vec![name.into(), names.join(",").into(), (!client.is_dry_run).then_some(shown).into()]);
    Ok(output)
}

async fn delete(client: &Client, name: &str) -> Result<Output, String> {
    let name = users::delete(client, name).await?;
    let mut output = Output::single(&[("deleted", name.into())]);
    output.remarks.notes = users::leftovers(client, name).await;
    Ok(output)
}

async fn key(client: &Client, command: KeyCommand) -> Result<Output, String> {
    let mut output;
    match command {
        KeyCommand::List { user } => {
            output = Output::new(&["user", "access_key_id", "created"]);
            let keys = access_keys::list(client).await?.into_iter();
            for key in keys.filter(|key| {
                user.as_ref()
                    .is_none_or(|user| [key.user.as_str(), key.id.as_str()].contains(&pasted::name(user)))
            }) {
                output.row(vec![key.user.into(), key.id.into(), in_utc(key.created_ms).into()]);
            }
        }
        KeyCommand::Create { user, id, secret_file } => {
            let secret = secret_file.as_deref().map(read_password).transpose()?;
            let given = id.zip(secret.map(|secret| secret.trim().to_owned()));
            let (id, secret) = access_keys::create(client, pasted::name(&user), given).await?;
            if client.is_dry_run {
                return Ok(Output::single(&[("user", pasted::name(&user).into())]));
            }
            output = Output::single(&[
                ("user", pasted::name(&user).into()),
                ("access_key_id", id.into()),
                ("secret_access_key", secret_file.map_or(secret, |_| "as given".to_owned()).into()),
            ]);
        }
        KeyCommand::Delete { id } => {
            access_keys::delete(client, pasted::name(&id)).await?;
            output = Output::single(&[("deleted", id.into())]);
        }
    }
    Ok(output)
}

/// Reads a one-line password without its line ending.
fn read_password(path: &Path) -> Result<String, String> {
    let text = user_files::read_text(path)?;
    let password = text.trim_end_matches('\n');
    match password {
        "" => Err(format!("{}: the password is empty", path.display())),
        password if password.contains('\n') => {
            Err(format!("{}: the password must be a single line", path.display()))
        }
        password => Ok(password.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods)]
    use super::*;

    #[test]
    fn a_password_is_the_line_of_its_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("password");
        for (text, expected) in [
            ("s3cret\n", Some("s3cret")),
            ("\u{feff} a b \r\n", Some(" a b ")),
            ("\n", None),
            ("a\nb\n", None),
        ] {
            std::fs::write(&path, text).expect("written");
            assert_eq!(read_password(&path).ok().as_deref(), expected, "{text:?}");
        }
        assert!(read_password(&dir.path().join("absent")).is_err());
    }
}
