//! The JSON of release 0.2.0. Commands, workers and brokers of different releases exchange it, so these texts never change.

use admin::Call;
use serde::de::DeserializeOwned;

use super::*;

const COUNTS: &str = concat!(
    r#""counts":{"records":1,"dead_letters":2,"lost_offsets":3,"changed_batches":4},"#,
    r#""gaps":[{"partition":0,"start_offset":1,"end_offset":4}]"#
);
const TRIAL: &str = concat!(
    r#"{"Ok":{"destination_error":"e","previews":[{"partition":0,"offset":1,"outcome":{"Row":"1"}},"#,
    r#"{"partition":0,"offset":2,"outcome":"Tombstone"},{"partition":0,"offset":3,"outcome":"Filtered"},"#,
    r#"{"partition":0,"offset":4,"outcome":{"DeadLetter":"why"}}]}}"#
);

/// Both texts must be the same after they are read and written again.
fn pin<C: Call<Refusal = Refusal> + DeserializeOwned>(json: &str, reply: &str) {
    assert!(serde_json::from_str::<Received>(json).is_ok(), "{json}");
    let call = &serde_json::from_str::<BTreeMap<String, C>>(json).unwrap()[C::NAME];
    assert_eq!(call.encode(), json);
    let result: Result<C::Reply, Refusal> = serde_json::from_str(reply).unwrap();
    assert_eq!(result.map_or_else(Refusal::encode, |it| admin::deliveries::reply(call, it)), reply);
}

#[test]
fn calls_of_users_keep_their_json() {
    for state in ["running", "paused", "starting", "waiting", "retrying", "stopped"] {
        let reply = [
            r#"{"Ok":[{"name":"d","version":1,"owner":"User:u","settings":{"a":"1"},"secrets":["secret.b"],"#,
            r#""pending":"reset","restored":null,"state":"STATE","error":"e","#,
            r#""last_error":{"message":"m","age_ms":2},"maintenance_error":null,"#,
            r#""oldest_undelivered_age_ms":3,"records_per_second":0.5,"#,
            COUNTS,
            r#","tasks":[{"name":"0","worker":"broker 1","state":"STATE","error":null}]}]}"#,
        ];
        pin::<Describe>(r#"{"Describe":{"name":"d"}}"#, &reply.concat().replace("STATE", state));
    }
    pin::<Try>(r#"{"Try":{"name":"d","changes":{"a":"1","b":null},"rows":4}}"#, TRIAL);
}

#[test]
fn a_poll_keeps_its_json() {
    let poll = [
        r#"{"Poll":{"worker_id":18446744073709551615,"name":"w","broker_id":1,"memory_bytes":2,"#,
        r#""is_leaving":false,"reports":[[{"delivery":"d","role":{"Task":0}},{"run_id":3,"version":4,"#,
        r#""state":"running","error":null,"maintenance_error":"m","oldest_undelivered_ms":5,"#,
        COUNTS,
        "}]]}}",
    ];
    let orders = concat!(
        r#"{"Ok":{"allowed":["loopback"],"#,
        r#""deliveries":[[{"name":"d","settings":{"a":"1"}},[{"Task":0},"Reset","Resend"]]],"#,
        r#""trials":[{"id":1,"stored":{"name":"e","settings":{}},"rows":2}]}}"#
    );
    pin::<Poll>(&poll.concat(), orders);
}

#[test]
fn the_other_calls_of_workers_keep_their_json() {
    for result in [TRIAL, r#"{"Err":"why"}"#] {
        pin::<Tried>(&[r#"{"Tried":{"id":1,"result":"#, result, "}}"].concat(), r#"{"Ok":null}"#);
    }
    let check = concat!(
        r#"{"Check":{"name":"d","topic":"t","dead_letter_topic":"l","has_transform":true,"tasks":2,"#,
        r#""pending":"reset"}}"#
    );
    pin::<Check>(check, r#"{"Ok":["Read"]}"#);
    pin::<Registry>(r#"{"Registry":{"path":"/a"}}"#, r#"{"Ok":[200,"{}"]}"#);
}

#[test]
fn refusals_keep_their_json() {
    for kind in ["Unavailable", "Forbidden", "Invalid"] {
        pin::<Describe>(r#"{"Describe":{"name":null}}"#, &r#"{"Err":{"KIND":"why"}}"#.replace("KIND", kind));
    }
}
