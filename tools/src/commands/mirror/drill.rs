//! `weir mirror drill`: reports whether a fail-over would work now.

use std::time::Duration;

use admin::client::Client;
use admin::mirrors::drill;

use crate::output::Output;

pub(super) async fn run(
    client: &Client,
    name: &str,
    loss_max: Duration,
    accepts_differences: bool,
) -> Result<Output, String> {
    let mut drill = drill::run(client, name, loss_max).await?;
    drill.findings.iter_mut().for_each(|it| it.is_problem &= !(accepts_differences && it.can_be_accepted));
    let problems = drill.findings.iter().filter(|finding| finding.is_problem).count();
    let facts = vec![
        ("ready", (problems == 0).into()),
        ("possible_loss_seconds", drill.possible_loss_ms.map(|ms| ms as f64 / 1e3).into()),
    ];
    let mut output = Output::about("checks", facts, &["check", "result", "detail"]);
    for finding in drill.findings {
        let result = if finding.is_problem { "failed" } else { "ok" };
        output.row(vec![finding.check.name().into(), result.into(), finding.detail.into()]);
    }
    if problems > 0 {
        output.failure(format!(
            "the standby is not ready for a fail-over: the drill found {problems} problem(s)"
        ));
    }
    Ok(output)
}
