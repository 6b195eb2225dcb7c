//! Selects the statements of a cluster's or a stream's policy that apply to one role, user or account.

use std::collections::BTreeSet;

use super::policy::Statement;
use crate::output::printable;

fn account_of(principal: &str) -> &str {
    principal.split(':').nth(4).unwrap_or(principal)
}

/// IAM writes an account as its number, or as the ARN of its root.
fn normalized(principal: &str) -> &str {
    if principal.ends_with(":root") { account_of(principal) } else { principal }
}

/// Removes the other statements, and returns notes.
pub(super) fn select(statements: &mut Vec<Statement>, option: Option<&str>) -> Result<Vec<String>, String> {
    let all = statements.iter().flat_map(|statement| statement.principals.iter().flatten());
    let named: BTreeSet<&str> = all.map(|it| normalized(it)).filter(|it| *it != "*").collect();
    let selected = match (option, &Vec::from_iter(named)[..]) {
        (Some(given), _) => normalized(given).to_owned(),
        (None, []) => "*".to_owned(),
        (None, [only]) => (*only).to_owned(),
        (None, several) => {
            return Err(printable(&format!(
                "select one Principal with --iam-principal: {}",
                several.join(", ")
            )));
        }
    };
    let mut notes = Vec::new();
    statements.retain_mut(|statement| {
        let Some(principals) = statement.principals.take() else { return true };
        let has = |name: &str| principals.iter().any(|it| normalized(it) == name);
        // An Allow for an account only lets that account grant the actions to its roles.
        let applies = has("*") || has(&selected) || statement.is_deny && has(account_of(&selected));
        let label = &statement.label;
        notes.push(match applies {
            true => format!("{label} applies to {selected}; on AWS, the policies of a role may allow less"),
            false => format!("{label} is ignored: it has another Principal"),
        });
        applies
    });
    Ok(notes)
}
