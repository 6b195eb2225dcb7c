//! Waits until a pause has taken effect. A broker appends no response that arrives after it has seen the setting.

use std::time::Duration;

use admin::client::Client;
use admin::configs::{EntityKind, describe_request};
use admin::each_broker;
use admin::wait_limit::WaitLimit;
use protocol::messages::DescribeConfigsResponse;

const USUAL_WAIT: Duration = Duration::from_secs(30);

/// Returns when every live broker reports that the mirror is paused.
pub(super) async fn wait(client: &Client, wait_limit: WaitLimit, name: &str) -> Result<(), String> {
    let request = describe_request(EntityKind::Mirror, [name.into()], &["paused"]);
    let clock = client.host.clock();
    let deadline = WaitLimit { timeout: wait_limit.timeout.or(Some(USUAL_WAIT)) }.deadline(clock.now());
    loop {
        let begun = clock.now();
        let responses = each_broker(client, &request).await?;
        let behind = responses.received.iter().find(|(_, response)| !is_paused(response));
        let behind = behind.map(|(id, _)| format!("broker {id} has not received the change"));
        let Some(why) = behind.or(responses.silent.first().map(String::from)) else { return Ok(()) };
        if !deadline.pause(clock, clock.now() - begun).await {
            return Err(format!("mirror {name} is set to paused, but may still be copying: {why}"));
        }
    }
}

fn is_paused(response: &DescribeConfigsResponse) -> bool {
    let mut configs = response.results.iter().flat_map(|result| &result.configs);
    configs.any(|config| config.value.as_deref() == Some("true"))
}
