//! `weir user`: manages SCRAM users and access keys. The command sends only the salted password to the cluster.

use std::io::Read;
use std::num::NonZeroU32;
use std::path::Path;

use admin::{Client, access_keys, pasted, users};
use protocol::calendar::in_utc;
use protocol::scram::ScramMechanism;

use crate::cli::{KeyCommand, Mechanism, UserCommand};
use crate::output::Output;

/// Runs the command and returns its output.
pub async fn run(client: Client, command: UserCommand) -> Result<Output, String> {
    match command {
        UserCommand::List => list(&client).await,
        UserCommand::Set { name, password_file, mechanisms, iterations } => {
            let iterations = NonZeroU32::new(iterations).ok_or("--iterations must be 4096 to 16384")?;
            set(&client, pasted::name(&name), password_file.as_deref(), &mechanisms, iterations).await
        }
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

async fn set(
    client: &Client,
    name: &str,
    password_file: Option<&Path>,
    mechanisms: &[Mechanism],
    iterations: NonZeroU32,
) -> Result<Output, String> {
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
    output.row(vec![name.into(), names.join(",").into(), shown.into()]);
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
            for key in keys.filter(|key| user.as_ref().is_none_or(|user| key.user == pasted::name(user))) {
                output.row(vec![key.user.into(), key.id.into(), in_utc(key.created_ms).into()]);
            }
        }
        KeyCommand::Create { user, id, secret_file } => {
            let secret = secret_file.as_deref().map(read_password).transpose()?;
            let given = id.zip(secret.map(|secret| secret.trim().to_owned()));
            let (id, secret) = access_keys::create(client, pasted::name(&user), given).await?;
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
#[allow(clippy::disallowed_methods)] // Reads the operator's file or standard input.
fn read_password(path: &Path) -> Result<String, String> {
    let mut text = String::new();
    let read = match path == Path::new("-") {
        true => std::io::stdin().read_to_string(&mut text).map(drop),
        false => std::fs::read_to_string(path).map(|read| text = read),
    };
    read.map_err(|error| format!("{}: {error}", path.display()))?;
    let password = text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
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
