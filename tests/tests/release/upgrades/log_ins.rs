//! A user and two sessions of the console in an archive. The password and the cookies are valid only there.

use serde_json::{Value, json};
use tests::command::weir_with_input;
use tests::process::{CLUSTER_ID, Node, free_port};
use wire::client::{NodeOptions, Target};
use wire::{EnvelopeSender, Principal};

pub(super) const USER: &str = "archived-user";
pub(super) const PASSWORD: &str = "secret";
/// Starts the messages between a console and a broker.
const MAGIC: &[u8] = b"\xffconsole1";
const CENTURY_MS: i64 = 100 * 365 * 86_400_000;

/// Adds a listener with SASL, so that the console requires a log-in.
pub(super) fn require(node: &mut Node) {
    let (port, controller, sasl) = (node.port, node.controller_port, free_port());
    node.add_settings([
        format!(
            "listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller},SASL_PLAINTEXT://127.0.0.1:{sasl}"
        ),
        "sasl.enabled.mechanisms=SCRAM-SHA-512".to_owned(),
        "weir.console.wait.ms=30000".to_owned(),
    ]);
}

/// Returns the cookies of a session that is open and of one that has ended.
pub(super) fn fill(node: &Node) -> Value {
    weir_with_input(&node.bootstrap(), &["user", "set", USER, "--password-file", "-"], PASSWORD).out();
    let secret = json!({"Password": {"user": USER, "password": PASSWORD}});
    let log_in = json!({"LogIn": {"secret": secret, "certificates": [], "lifetime_ms": CENTURY_MS}});
    let cookies = json!({"open": call(node, &log_in), "ended": call(node, &log_in)});
    call(node, &json!({"LogOut": cookies["ended"]}));
    check(node, &cookies);
    cookies
}

/// Sends what a console sends. The log-in page cannot be used, because its sessions last a week at most.
fn call(node: &Node, message: &Value) -> Value {
    let sender = EnvelopeSender {
        principal: Principal::ANONYMOUS,
        is_by_token: false,
        address: "127.0.0.1".parse().ok(),
    };
    let envelope = sender.wrap([MAGIC, message.to_string().as_bytes()].concat().into()).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let response = runtime.block_on(async {
        let target = Target::address(&node.bootstrap());
        let broker = wire::client::Node::new(&host::real::host(), target, NodeOptions::default());
        broker.session().await.unwrap().call_unadvertised(0, &envelope).await.unwrap()
    });
    let result: Value = serde_json::from_slice(&response.response_data.unwrap()[MAGIC.len()..]).unwrap();
    result.get("Ok").unwrap_or_else(|| panic!("{result}")).clone()
}

/// The open session shows the user's pages, the ended one does not, and the password opens a new one.
pub(super) fn check(node: &Node, cookies: &Value) {
    let cluster_id = CLUSTER_ID.strip_prefix("cluster.id=").unwrap();
    let page = |session: &str| {
        let cookie = format!("Cookie: weir-session-{cluster_id}={}", cookies[session].as_str().unwrap());
        node.console("GET /topics", &[&cookie], "")
    };
    let (status, text) = page("open");
    assert!(status == 200 && text.contains(USER), "{text}");
    assert_eq!(page("ended").0, 401);
    let form = format!("user={USER}&password={PASSWORD}");
    let (status, text) =
        node.console("POST /login", &["Content-Type: application/x-www-form-urlencoded"], &form);
    assert_eq!(status, 303, "{text}");
}
