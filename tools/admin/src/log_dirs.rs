//! Describes the log directories of a broker.

use protocol::messages::DescribeLogDirsRequest;
use protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;

use crate::client::{Client, check_code};

pub async fn log_dirs_of(client: &Client, broker: i32) -> Result<Vec<DescribeLogDirsResult>, String> {
    let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
    let answer = client.call_broker(broker, &request).await?;
    check_code(&format!("cannot describe the log directories of broker {broker}"), answer.error_code, None)?;
    Ok(answer.results)
}

/// The state of a log dir. `released` means that its disk can be removed.
pub fn state(dir: &DescribeLogDirsResult) -> &'static str {
    match (dir.error_code, dir.is_released, dir.is_cordoned) {
        (0, true, _) => "released",
        (0, false, true) => "cordoned",
        (0, false, false) => "online",
        _ => "offline",
    }
}
