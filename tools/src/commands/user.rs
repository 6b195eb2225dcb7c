//! `weir user`: manages SCRAM users. The command sends only the salted password to the cluster.

use std::io::Read;
use std::num::NonZeroU32;
use std::path::Path;

use admin::client::{Client, told};
use admin::pasted;
use bytes::Bytes;
use host::Host;
use protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use protocol::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use protocol::scram::ScramMechanism;
use protocol::{ErrorCode, Str};
use wire::{new_salt, salted_password};

use crate::cli::{Mechanism, UserCommand};
use crate::output::Output;

/// The length of a generated password.
const PASSWORD_CHARS: usize = 24;

/// Runs the command and returns its output.
pub async fn run(client: Client, command: UserCommand) -> Result<Output, String> {
    match command {
        UserCommand::List => list(&client).await,
        UserCommand::Set { name, password_file, mechanisms, iterations } => {
            let iterations = NonZeroU32::new(iterations).ok_or("--iterations must be 4096 to 16384")?;
            set(&client, pasted::name(&name), password_file.as_deref(), &mechanisms, iterations).await
        }
        UserCommand::Delete { name } => delete(&client, &name).await,
    }
}

async fn list(client: &Client) -> Result<Output, String> {
    let answer = client.call(&DescribeUserScramCredentialsRequest { users: None }).await?;
    told("cannot list users", answer.error_code, answer.error_message.as_ref())?;
    let mut output = Output::new(&["user", "mechanism", "iterations"]);
    for user in answer.results.into_iter().filter(|user| user.error_code == ErrorCode::None.code()) {
        for info in user.credential_infos {
            let mechanism = ScramMechanism::from_code(info.mechanism).map_or("unknown", ScramMechanism::name);
            output.row(vec![user.user.to_string().into(), mechanism.into(), info.iterations.into()]);
        }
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
        None => made_up(&client.host),
    };
    let chosen: Vec<ScramMechanism> = mechanisms.iter().map(|mechanism| (*mechanism).into()).collect();
    let mechanisms = if chosen.is_empty() { ScramMechanism::ALL.to_vec() } else { chosen };
    // Kafka accepts only one mechanism per user in a request.
    for mechanism in &mechanisms {
        let salt = new_salt(&client.host);
        let salted = salted_password(*mechanism, &password, &salt, iterations);
        let upsertion = ScramCredentialUpsertion {
            name: Str::from(name),
            mechanism: mechanism.code(),
            iterations: iterations.get().cast_signed(),
            salt,
            salted_password: Bytes::from(salted),
            ..Default::default()
        };
        alter(
            client,
            name,
            AlterUserScramCredentialsRequest { upsertions: vec![upsertion], ..Default::default() },
        )
        .await?;
    }
    let mut output = Output::new(&["user", "mechanisms", "password"]);
    let names: Vec<&str> = mechanisms.iter().map(|mechanism| mechanism.name()).collect();
    let shown = if is_made_up { password } else { "as given".to_owned() };
    output.row(vec![name.into(), names.join(",").into(), shown.into()]);
    Ok(output)
}

async fn delete(client: &Client, name: &str) -> Result<Output, String> {
    let answer = client.call(&DescribeUserScramCredentialsRequest { users: None }).await?;
    told("cannot list users", answer.error_code, answer.error_message.as_ref())?;
    let name = pasted::existing(name, |name| answer.results.iter().any(|user| user.user == *name));
    let found = answer.results.into_iter().find(|user| user.user == *name);
    let found = found.ok_or_else(|| format!("there is no user {name}; see `weir user list`"))?;
    for info in found.credential_infos {
        let deletion = ScramCredentialDeletion {
            name: Str::from(name),
            mechanism: info.mechanism,
            ..Default::default()
        };
        alter(
            client,
            name,
            AlterUserScramCredentialsRequest { deletions: vec![deletion], ..Default::default() },
        )
        .await?;
    }
    let mut output = Output::new(&["deleted"]);
    output.row(vec![name.into()]);
    Ok(output)
}

async fn alter(client: &Client, name: &str, request: AlterUserScramCredentialsRequest) -> Result<(), String> {
    let answer = client.ask_controller(&request).await?;
    let what = format!("user {name}");
    answer.results.iter().try_for_each(|result| told(&what, result.error_code, result.error_message.as_ref()))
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

fn made_up(host: &Host) -> String {
    const SIGNS: &[u8] = b"abcdefghijkmnopqrstuvwxyzABCDEFGHJKLMNPQRSTUVWXYZ23456789";
    let sign = |_| char::from(SIGNS[host.entropy().below(SIGNS.len() as u64) as usize]);
    (0..PASSWORD_CHARS).map(sign).collect()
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
