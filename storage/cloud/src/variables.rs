//! The variables that configure a client: those of the environment, and those of the credentials file.

use std::collections::BTreeMap;

/// Variables by name. It has no `Debug`, because the values are secret.
#[derive(Clone, Default)]
pub(crate) struct Variables(BTreeMap<String, String>);

impl Variables {
    pub(crate) fn of_process() -> Variables {
        let all = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let is_of_cloud = |name: &str| ["AWS_", "AZURE_", "GOOGLE_"].iter().any(|it| name.starts_with(it));
        all.filter(|(name, _)| is_of_cloud(name) || name.to_uppercase().ends_with("_PROXY")).collect()
    }

    /// Reads `NAME=value` lines in any case, with or without `export` and quotes. In a file with sections, as the AWS
    /// tools write it, only the section of `profile` counts.
    pub(crate) fn parse(text: &str, profile: &str) -> Variables {
        let mut is_selected = true;
        let mut pairs = Vec::new();
        for line in
            protocol::text_file::lines(text).map(str::trim).filter(|line| !line.starts_with(['#', ';']))
        {
            if let Some(section) = line.strip_prefix('[').and_then(|line| Some(line.split_once(']')?.0)) {
                is_selected = section.trim().trim_start_matches("profile ") == profile;
            } else if let Some((name, value)) = line.split_once('=').filter(|_| is_selected) {
                let name = name.trim_start_matches("export ").trim().to_uppercase();
                pairs.push((name, value.trim().trim_matches(['"', '\'']).to_owned()));
            }
        }
        pairs.into_iter().collect()
    }

    pub(crate) fn overridden_by(mut self, others: Variables) -> Variables {
        self.0.extend(others.0);
        self
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The value of the first of these variables that is set.
    pub(crate) fn first(&self, names: &[&str]) -> Option<&str> {
        names.iter().find_map(|name| self.get(name))
    }

    pub(crate) fn has_all(&self, names: &[&str]) -> bool {
        names.iter().all(|name| self.0.contains_key(*name))
    }

    pub(crate) fn secrets(&self) -> Vec<String> {
        let is_secret = |name: &str| ["KEY", "SECRET", "TOKEN"].iter().any(|it| name.contains(it));
        let secrets = self.0.iter().filter(|(name, _)| is_secret(name) && !name.ends_with("_FILE"));
        secrets.map(|(_, value)| value.clone()).collect()
    }
}

impl FromIterator<(String, String)> for Variables {
    /// A value from a Kubernetes Secret often ends with a line break. An empty value counts as not set.
    fn from_iter<I: IntoIterator<Item = (String, String)>>(pairs: I) -> Variables {
        let trimmed = pairs.into_iter().map(|(name, value)| (name, value.trim().to_owned()));
        Variables(trimmed.filter(|(_, value)| !value.is_empty()).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_has_variables_or_profiles() {
        let shell = Variables::parse("# A=0\nexport A=\"1\"\nb = x==\nC=\n", "default");
        assert_eq!((shell.get("A"), shell.get("B"), shell.get("C")), (Some("1"), Some("x=="), None));
        let profiles = "[default]\na = 1\nb = 1\n[profile other]\na = 2\n";
        assert_eq!(Variables::parse(profiles, "default").get("A"), Some("1"));
        let other = Variables::parse(profiles, "other");
        assert_eq!((other.get("A"), other.get("B")), (Some("2"), None));
    }
}
