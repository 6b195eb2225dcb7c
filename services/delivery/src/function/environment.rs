//! The variables that Lambda gives a handler.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use super::event::{ACCOUNT, REGION};

const REGION_VARIABLES: [&str; 2] = ["AWS_REGION", "AWS_DEFAULT_REGION"];

pub struct Environment {
    pub(super) variables: BTreeMap<OsString, OsString>,
    pub function_arn: String,
}

/// The region is field 3 of an ARN, the account 4, and the name of a function 6.
fn field(arn: Option<&str>, index: usize) -> Option<&str> {
    arn?.split(':').nth(index).filter(|text| !text.is_empty())
}

impl Environment {
    /// Lambda's variables replace the inherited ones only where a handler would otherwise behave differently.
    pub fn new(
        inherited: impl Iterator<Item = (OsString, OsString)>,
        given: &[(String, String)],
    ) -> Environment {
        let mut environment = Environment { variables: inherited.collect(), function_arn: String::new() };
        environment.set("TZ", ":UTC");
        given.iter().for_each(|(name, value)| environment.set(name, value));
        // They select other protocols.
        environment.remove(&["_LAMBDA_SERVER_PORT", "AWS_LAMBDA_MAX_CONCURRENCY"]);
        let exempt = match environment.get("no_proxy").or(environment.get("NO_PROXY")) {
            Some("*") => "*".to_owned(),
            Some(list) => format!("{list},127.0.0.1"),
            None => "127.0.0.1".to_owned(),
        };
        environment.set("no_proxy", &exempt);
        environment.set("NO_PROXY", exempt);
        environment
    }

    /// Sets the name, the region and the ARN.
    pub fn of_function(
        mut self,
        name: &str,
        function_arn: Option<&str>,
        source_arn: Option<&str>,
    ) -> Environment {
        if let Some(region) = field(function_arn, 3) {
            REGION_VARIABLES.into_iter().for_each(|name| self.set(name, region));
        }
        let region = REGION_VARIABLES.into_iter().find_map(|name| self.get(name)).map(str::to_owned);
        let region = region.or_else(|| self.region_of_profile());
        let region = region.as_deref().or(field(source_arn, 3)).unwrap_or(REGION);
        let account = self.get("AWS_ACCOUNT_ID").or(field(source_arn, 4)).unwrap_or(ACCOUNT);
        let name = field(function_arn, 6).unwrap_or(name);
        self.function_arn = function_arn
            .map_or_else(|| format!("arn:aws:lambda:{region}:{account}:function:{name}"), str::to_owned);
        REGION_VARIABLES.into_iter().for_each(|name| self.set_default(name, region));
        self.set_default("AWS_LAMBDA_FUNCTION_NAME", name);
        self.set_default("AWS_LAMBDA_LOG_GROUP_NAME", format!("/aws/lambda/{name}"));
        self
    }

    /// AWS's runtime clients take the name of the handler as their last argument.
    pub(super) fn add_command(&mut self, program: &Path, arguments: &[OsString]) {
        let handler = arguments.last().map(OsString::as_os_str).or(program.file_name());
        let directory = std::env::current_dir().unwrap_or_default();
        self.set_default("_HANDLER", handler.unwrap_or_default());
        self.set_default("LAMBDA_TASK_ROOT", &directory);
        self.set_default("LAMBDA_RUNTIME_DIR", directory);
        self.set_default("AWS_LAMBDA_FUNCTION_VERSION", "$LATEST");
        self.set_default("AWS_LAMBDA_FUNCTION_MEMORY_SIZE", "1024");
        self.set_default("AWS_LAMBDA_INITIALIZATION_TYPE", "on-demand");
        self.set_default("AWS_XRAY_CONTEXT_MISSING", "LOG_ERROR");
        self.set_default("LANG", "C.UTF-8");
    }

    /// The variables take precedence in AWS's libraries, so they must not hide the region of the user's profile.
    #[allow(clippy::disallowed_methods)] // Only the command starts processes, and it is not simulated.
    fn region_of_profile(&self) -> Option<String> {
        let in_home = || Some(Path::new(self.get("HOME")?).join(".aws/config"));
        let text =
            std::fs::read_to_string(self.get("AWS_CONFIG_FILE").map(PathBuf::from).or_else(in_home)?).ok()?;
        let profile = self.get("AWS_PROFILE").unwrap_or("default");
        let headings = [format!("[{profile}]"), format!("[profile {profile}]")];
        let lines =
            text.lines().map(str::trim).skip_while(|line| !headings.iter().any(|it| line.starts_with(it)));
        let mut settings =
            lines.skip(1).take_while(|line| !line.starts_with('[')).filter_map(|it| it.split_once('='));
        settings.find(|(name, _)| name.trim() == "region")?.1.split_whitespace().next().map(str::to_owned)
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.variables.get(&OsString::from(name))?.to_str().filter(|value| !value.is_empty())
    }

    pub(super) fn remove(&mut self, names: &[&str]) {
        self.variables.retain(|name, _| !names.iter().any(|other| name == other));
    }

    fn set(&mut self, name: &str, value: impl Into<OsString>) {
        self.variables.insert(name.into(), value.into());
    }

    fn set_default(&mut self, name: &str, value: impl Into<OsString>) {
        if self.get(name).is_none() {
            self.set(name, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn the_region_comes_from_the_arn_the_variables_the_profile_or_the_source() {
        let mut config = tempfile::NamedTempFile::new().unwrap();
        config.write_all(b"[default]\n[profile p]\nregion = profile # note\n").unwrap();
        for (variable, arn, region) in [
            (("AWS_DEFAULT_REGION", "variable"), Some("arn:aws:lambda:given:7:function:f"), "given"),
            (("AWS_REGION", "variable"), None, "variable"),
            (("AWS_PROFILE", "p"), None, "profile"),
            (("AWS_REGION", ""), None, "source"),
        ] {
            let inherited = [variable, ("AWS_CONFIG_FILE", config.path().to_str().unwrap())];
            let inherited = inherited.into_iter().map(|(name, value)| (name.into(), value.into()));
            let found =
                Environment::new(inherited, &[]).of_function("f", arn, Some("arn:aws:kafka:source:7:c"));
            assert_eq!(REGION_VARIABLES.map(|name| found.get(name)), [Some(region); 2]);
            assert_eq!(found.function_arn, format!("arn:aws:lambda:{region}:7:function:f"));
        }
    }
}
