//! Matches the resources of a policy against one MSK cluster, whose ARN may be known only in part.

use std::collections::BTreeSet;

use protocol::access::ResourceType;

/// Stands for an unknown field in a text that is matched.
const UNKNOWN: &str = "\0";

/// How a pattern must match unknown fields.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Match {
    /// For all of their values.
    Certain,
    /// For at least one value.
    Possible,
}

/// The partition, region, account, name and UUID.
pub(super) struct ClusterArn<'a>([Option<&'a str>; 5]);

impl<'a> ClusterArn<'a> {
    /// Takes the fields that `--cluster` lacks from the resources of Connect, if they all agree.
    pub(super) fn resolve(option: Option<&'a str>, connectable: &[&'a str]) -> Result<Self, String> {
        let mut cluster = match option {
            Some(arn) if arn.starts_with("arn:") => Self::parse(arn),
            name => ClusterArn([None, None, None, name.filter(|name| is_literal(name)), None]),
        };
        if let (Some(text), None) = (option, cluster.0[3]) {
            return Err(format!("--cluster {text:?} is neither the name nor the ARN of an MSK cluster"));
        }
        let candidates: Vec<_> = connectable
            .iter()
            .filter(|arn| !cluster.names(arn, ResourceType::Cluster, Match::Possible).is_empty())
            .map(|arn| Self::parse(arn))
            .collect();
        for (index, field) in cluster.0.iter_mut().enumerate() {
            let values: BTreeSet<_> = candidates.iter().map(|candidate| candidate.0[index]).collect();
            if field.is_none() && values.len() == 1 {
                *field = values.into_iter().flatten().next();
            }
        }
        Ok(cluster)
    }

    fn parse(arn: &'a str) -> Self {
        let fields = match arn.split([':', '/']).collect::<Vec<_>>()[..] {
            ["arn", partition, "kafka", region, account, ref path @ ..] => match *path {
                [_, name, uuid] => [partition, region, account, name, uuid],
                _ => [partition, region, account, "*", "*"],
            },
            _ => ["*"; 5],
        };
        ClusterArn(fields.map(|field| is_literal(field).then_some(field)))
    }

    /// Whether the region and the account in the ARN of another service can be those of the cluster.
    pub(super) fn may_be_in(&self, region: &str, account: &str) -> bool {
        let fits = |pattern, own: Option<&str>| own.is_none_or(|own| matches(pattern, own, Match::Certain));
        fits(region, self.0[1]) && fits(account, self.0[2])
    }

    /// The patterns for names of this type that a resource matches. The cluster itself has the pattern `*`.
    pub(super) fn names<'r>(&self, resource: &'r str, kind: ResourceType, mode: Match) -> BTreeSet<&'r str> {
        let [partition, region, account, name, uuid] = self.0.map(|field| field.unwrap_or(UNKNOWN));
        let word = kind.name().to_ascii_lowercase().replace('_', "-");
        let arn = format!("arn:{partition}:kafka:{region}:{account}:{word}/{name}/{uuid}");
        if kind == ResourceType::Cluster {
            return matches(resource, &arn, mode).then_some("*").into_iter().collect();
        }
        let is_name = |(before, rest): &(&str, &str)| match before.matches('/').count() {
            // The separators that an ARN needs are not part of the name.
            0 => !rest.contains([':', '/']),
            1 | 2 => !rest.contains('/'),
            _ => true,
        };
        let splits =
            positions(resource, &format!("{arn}/"), mode).filter_map(|at| resource.split_at_checked(at));
        let names: BTreeSet<_> =
            splits.filter(is_name).map(|(_, rest)| rest).filter(|rest| !rest.is_empty()).collect();
        if names.contains("*") { ["*"].into() } else { names }
    }
}

fn is_literal(field: &str) -> bool {
    !field.is_empty() && !field.contains(['*', '?', '$', ':', '/'])
}

/// Whether a pattern with `*` and `?` matches the whole text.
pub(super) fn matches(pattern: &str, text: &str, mode: Match) -> bool {
    positions(pattern, text, mode).any(|at| pattern.bytes().skip(at).all(|byte| byte == b'*'))
}

/// The positions at which the pattern can continue after it has matched the text.
fn positions(pattern: &str, text: &str, mode: Match) -> impl Iterator<Item = usize> + use<> {
    let mut reached = vec![false; pattern.len() + 1];
    reached[0] = true;
    for byte in text.bytes() {
        let is_unknown = UNKNOWN.as_bytes() == [byte];
        let mut next = vec![false; reached.len()];
        for (at, expected) in pattern.bytes().enumerate() {
            if !reached[at] {
                continue;
            }
            if expected == b'*' {
                (next[at], reached[at + 1]) = (true, true);
            } else if !is_unknown {
                next[at + 1] = expected == byte || expected == b'?';
            } else if mode == Match::Possible && !b":/".contains(&expected) {
                (next[at + 1], reached[at + 1]) = (true, true);
            }
        }
        reached = next;
    }
    (0..reached.len()).filter(move |at| reached[*at])
}
