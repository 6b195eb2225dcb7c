//! Deliveries to a real PostgreSQL.

mod changes;
mod columns;
mod operation;

use std::io::Read;
use std::process::Command;
use std::sync::Arc;

use bucket::Bucket;
use delivery::destination::{Destination, Failure};
use delivery::destinations::postgres;
use delivery::options::Options;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_postgres::{Config, NoTls};

use crate::sinks::{indexes, values};
use crate::support::{self, batch, batch_of, record};

const PASSWORD: &str = "not-a-real-password";

const NEW: (&str, &str) = ("defaults", "0.3");
const UPSERT: &[(&str, &str)] = &[NEW, ("mode", "upsert")];
const DEBEZIUM: &[(&str, &str)] = &[NEW, ("mode", "debezium")];

const PRELUDE: &str = include_str!("../postgres_programs.sh");

const START: &str = r#"echo $PASSWORD > password
run initdb -N -U weir -A scram-sha-256 --pwfile password -E UTF8 --no-locale data
certificate() {
  name=$1; shift
  $as openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=$name -keyout data/$name.key \
    -out data/$name.crt "$@"
}
certificate authority
certificate other
certificate server -CA data/authority.crt -CAkey data/authority.key -addext subjectAltName=IP:127.0.0.1 \
  -addext basicConstraints=CA:FALSE
run pg_ctl -D data -l log -o "-F -l -c jit=off -p $PORT -h 127.0.0.1 -k ''" start"#;

struct Server {
    programs: String,
    directory: tempfile::TempDir,
    port: u16,
}

impl Server {
    fn start() -> Option<Server> {
        let programs = crate::support::software("postgres")?;
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let server = Server { programs, directory: tempfile::tempdir().unwrap(), port };
        let started = server.shell(&format!("PASSWORD={PASSWORD} PORT={port}\n{START}"));
        assert!(started.status.success(), "{started:?}");
        Some(server)
    }

    fn shell(&self, script: &str) -> std::process::Output {
        let arguments = ["-ec", &format!("{PRELUDE}\n{script}"), &self.programs];
        Command::new("sh").args(arguments).current_dir(&self.directory).output().unwrap()
    }

    async fn client(&self) -> tokio_postgres::Client {
        let socket = TcpStream::connect(("127.0.0.1", self.port)).await.unwrap();
        let mut config = Config::new();
        config.user("weir").password(PASSWORD).dbname("postgres").options("-c TimeZone=GMT");
        let (client, driver) = config.connect_raw(socket, NoTls).await.unwrap();
        tokio::spawn(driver);
        client
    }

    /// The rows with `|` between their fields, and `;` between them.
    async fn sql(&self, statements: &str) -> String {
        let client = self.client().await;
        let mut rows = Vec::new();
        for message in client.simple_query(statements).await.unwrap() {
            if let tokio_postgres::SimpleQueryMessage::Row(row) = message {
                rows.push((0..row.len()).map(|at| row.get(at).unwrap_or("-")).collect::<Vec<_>>().join("|"));
            }
        }
        rows.join(";")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.shell("run pg_ctl -D data -m immediate stop");
    }
}

/// Each table has its own progress, because all batches have the same delivery id.
fn open(port: u16, table: &str, settings: &[(&str, &str)]) -> Box<dyn Destination> {
    let (url, progress) = (format!("postgres://127.0.0.1:{port}/postgres"), format!("{table}_progress"));
    let base =
        [("user", "weir"), ("secret.password", PASSWORD), ("table", table), ("progress.table", &progress)];
    let mut options = Options::new(base.iter().chain(settings).copied());
    let destination = postgres::open(&url, &mut options, &support::context(&[&url])).unwrap();
    options.finish().unwrap();
    destination
}

#[tokio::test]
async fn a_query_returns_each_value_or_the_delivery_names_its_field() {
    let Some(server) = Server::start() else { return };
    for (mode, settings) in [("appends", values::APPENDS), ("upserts", values::UPSERTS)] {
        for mut topic in values::Topic::all() {
            let table = format!("{}_{mode}", topic.name);
            let reported = topic.deliver(|| open(server.port, &table, settings)).await;
            let rows = server.sql(&format!("SELECT to_jsonb(t) FROM {table} t")).await;
            topic.check(&rows.replace(';', "\n"), reported);
        }
    }
}

#[tokio::test]
async fn a_schema_that_is_not_known_yet_does_not_fail_the_test() {
    let Some(server) = Server::start() else { return };
    let url = format!("postgres://127.0.0.1:{}/postgres", server.port);
    let test = async |own: &[(&str, &str)]| {
        let base = [
            NEW,
            ("topic.pattern", r"db\.(.*)"),
            ("to", &url),
            ("user", "weir"),
            ("secret.password", PASSWORD),
            ("table", "t"),
        ];
        let settings = base.iter().chain(own).map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let definition = delivery::definition::Definition::parse("d", &settings.collect()).unwrap();
        delivery::destinations::open(&definition, &support::context(&[&url])).unwrap().test().await
    };
    for name in [("schema", "!{topic:1}"), ("schema", "!{field:s}"), ("table", "!{topic:1|dots}")] {
        assert_eq!(test(&[name]).await, Ok(()), "{name:?}");
        let wrong = test(&[name, ("secret.password", "hunter2")]).await;
        assert!(wrong.unwrap_err().to_string().contains("28P01"), "{name:?}");
    }
    let misspelled = test(&[("schema", "absent"), ("table", "!{topic:1}")]).await;
    assert!(misspelled.unwrap_err().to_string().contains("absent"));
}

/// One server for all parts, because its start takes longer than they do.
#[tokio::test]
async fn a_real_server_stores_each_record_exactly_once() {
    let Some(server) = Server::start() else { return };
    columns_are_created_added_and_widened(&server).await;
    an_existing_table_changes_no_value(&server).await;
    two_owners_and_a_lost_response_write_once(&server).await;
    debezium_keeps_unchanged_values(&server).await;
    json_and_bytes_from_debezium_are_decoded(&server).await;
    connect_schemas_give_columns_their_types(&server).await;
    redshift_copies_staged_objects(&server).await;
    empty_batches_count_and_restored_offsets_skip_nothing(&server).await;
    keys_of_any_type_replace_and_delete_rows(&server).await;
    ten_thousand_names_and_a_changed_type_are_dead_letters(&server).await;
    let wrong = open(server.port, "t", &[("secret.password", "hunter2")]).test().await;
    assert!(
        matches!(&wrong, Err(Failure::Refused(why)) if why.contains("28P01") && !why.contains("hunter2"))
    );
    certificates_are_verified(&server).await;
    a_frozen_owner_does_not_block_its_successor(&server).await;
    privileges_are_checked(&server).await;
}

async fn columns_are_created_added_and_widened(server: &Server) {
    let mut destination = open(server.port, "a\"; b", &[]);
    destination.test().await.unwrap();
    let long_name = format!(r#"{{"{}":1}}"#, "x".repeat(64));
    let values =
        [r#"{"n":1,"s\"; x":"a\t\\N\n"}"#, r#"{"n":2,"s\"; x":"\u0000"}"#, &long_name, r#"{"xmin":1}"#];
    let rejections = destination.write(&batch_of(0, 0, &values)).await.unwrap();
    assert_eq!(indexes(&rejections), [1, 2, 3]);
    assert!(rejections[0].reason.contains("0x00"), "{rejections:?}");
    assert_eq!(destination.write(&batch_of(1, 4, &[r#"{"n":1.9,"j":{"a":[1]}}"#])).await, Ok(vec![]));
    assert_eq!(server.sql(r#"SELECT * FROM "a""; b" ORDER BY n"#).await, "1|a\t\\N\n|-;1.9|-|{\"a\": [1]}");
    let gap = destination.write(&batch_of(3, 9, &[r#"{"n":3}"#])).await;
    assert!(
        matches!(&gap, Err(Failure::Behind(why, _)) if why.contains("lacks the batches 2 to 2")),
        "{gap:?}"
    );
}

async fn an_existing_table_changes_no_value(server: &Server) {
    let columns =
        "i int CHECK (i > 0), d numeric(4,1), v short, t timestamptz(0), r real, a int[], id serial";
    server.sql(&format!("CREATE DOMAIN short AS varchar(2); CREATE TABLE own ({columns})")).await;
    let values = [
        r#"{"i":1,"d":1.50,"v":"äö","t":"2024-01-01T02:00:00+02:00","r":0.1,"a":[1,null]}"#,
        r#"{"i":1.9}"#,
        r#"{"d":1.25}"#,
        r#"{"v":"ab "}"#,
        r#"{"t":"2024-01-01T00:00:00.5Z"}"#,
        r#"{"r":16777217}"#,
        r#"{"i":0}"#,
        r#"{"i":2}"#,
    ];
    let rejections = open(server.port, "own", &[]).write(&batch_of(0, 0, &values)).await.unwrap();
    assert_eq!(indexes(&rejections), [1, 2, 3, 4, 5, 6]);
    assert!(rejections[5].reason.contains("own_i_check"), "{rejections:?}");
    let rows = server.sql("SELECT i, d, v, t, r, a FROM own ORDER BY id").await;
    assert_eq!(rows, "1|1.5|äö|2024-01-01 00:00:00+00|0.1|{1,NULL};2|-|-|-|-|-");
}

/// Forwards one connection, and closes it instead of forwarding the response to its second commit. The first creates
/// the table of the progress.
async fn lose_commit_response(listener: TcpListener, port: u16) {
    let (mut from_client, mut to_client) = listener.accept().await.unwrap().0.into_split();
    let (mut from_server, mut to_server) =
        TcpStream::connect(("127.0.0.1", port)).await.unwrap().into_split();
    tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_server).await });
    let (mut buffer, mut commits) = (vec![0; 1 << 16], 0);
    while let Ok(length @ 1..) = from_server.read(&mut buffer).await {
        commits += usize::from(buffer[..length].windows(7).any(|bytes| bytes == b"COMMIT\0"));
        if commits == 2 {
            return;
        }
        to_client.write_all(&buffer[..length]).await.unwrap();
    }
}

async fn two_owners_and_a_lost_response_write_once(server: &Server) {
    server.sql("CREATE TABLE once (n int CONSTRAINT positive CHECK (n > 0))").await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut unlucky = open(listener.local_addr().unwrap().port(), "once", &[]);
    tokio::spawn(lose_commit_response(listener, server.port));
    let first = batch_of(0, 0, &[r#"{"n":1}"#, r#"{"n":0}"#]);
    assert!(matches!(unlucky.write(&first).await, Err(Failure::Unavailable(_))));
    assert_eq!(server.sql("ALTER TABLE once DROP CONSTRAINT positive; TABLE once").await, "1");
    let (mut former, mut current) = (open(server.port, "once", &[]), open(server.port, "once", &[]));
    assert_eq!(indexes(&current.write(&first).await.unwrap()), [1]);
    for number in 1..=10 {
        let next = batch_of(number, 1 + number as i64, &[r#"{"n":2}"#]);
        assert_eq!(tokio::join!(former.write(&next), current.write(&next)), (Ok(vec![]), Ok(vec![])));
    }
    assert!(former.write(&first).await.is_err());
    assert_eq!(server.sql("SELECT n, count(*) FROM once GROUP BY n ORDER BY n").await, "1|1;2|10");
}

async fn debezium_keeps_unchanged_values(server: &Server) {
    const SAME: &str = "__debezium_unavailable_value";
    let event = |offset, id: i32, op: &str, n: i32, big: &str| {
        let value = format!(r#"{{"op":"{op}","after":{{"id":{id},"n":{n},"big":"{big}"}}}}"#);
        let wrapped = format!(r#"{{"schema":null,"payload":{value}}}"#);
        record(0, offset, Some(&format!(r#"{{"id":{id}}}"#)), Some(if id == 2 { &wrapped } else { &value }))
    };
    let mut destination = open(server.port, "copy", &[("mode", "debezium")]);
    let first = [(1, "c", 1, "a"), (1, "u", 2, SAME), (2, "r", 1, "b"), (3, "c", 1, "c"), (4, "c", 1, "d")];
    let first = (0..).zip(first).map(|(at, (id, op, n, big))| event(at, id, op, n, big)).collect();
    assert_eq!(destination.write(&batch(0, first)).await, Ok(vec![]));
    let second = vec![
        event(5, 2, "u", 5, SAME),
        event(6, 3, "d", 0, ""),
        event(7, 9, "u", 1, SAME),
        event(8, 4, "u", 7, "e"),
        event(9, 4, "u", 8, "\\u0000"),
    ];
    assert_eq!(indexes(&destination.write(&batch(1, second)).await.unwrap()), [2, 4]);
    assert_eq!(server.sql("SELECT id, n, big FROM copy ORDER BY id").await, "1|2|a;2|5|b;4|7|e");
    let tombstone = batch(2, vec![record(0, 10, Some(r#"{"id":1}"#), None)]);
    assert_eq!(destination.write(&tombstone).await, Ok(vec![]));
    assert_eq!(server.sql("SELECT id FROM copy ORDER BY id").await, "2;4");
}

#[tokio::test]
async fn a_server_that_hangs_causes_a_timeout() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let result =
        open(listener.local_addr().unwrap().port(), "t", &[("request.timeout.ms", "50")]).test().await;
    assert!(
        matches!(&result, Err(Failure::Unavailable(why)) if why.contains("request.timeout.ms")),
        "{result:?}"
    );
}

async fn connect_schemas_give_columns_their_types(server: &Server) {
    let value = r#"{"schema":{"fields":[{"field":"after","fields":[{"field":"day","name":"io.debezium.time.Date"},
        {"field":"price","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"}}]}]},
        "payload":{"op":"c","after":{"day":1,"price":"/w=="}}}"#;
    let mut destination = open(server.port, "typed", &[("mode", "debezium"), ("key.fields", "day")]);
    assert_eq!(destination.write(&batch_of(0, 0, &[value])).await, Ok(vec![]));
    assert_eq!(server.sql("TABLE typed").await, "1970-01-02|-0.01");
}

/// A mock of Redshift for one connection: it turns `COPY` from a manifest into an insert for PostgreSQL.
async fn mock_redshift(listener: TcpListener, port: u16, bucket: Bucket) {
    let (mut from_client, mut to_client) = listener.accept().await.unwrap().0.into_split();
    let (mut from_server, mut to_server) =
        TcpStream::connect(("127.0.0.1", port)).await.unwrap().into_split();
    tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut to_client).await });
    // The first message has no tag.
    let mut tag = Vec::new();
    while let Ok(length) = from_client.read_u32().await {
        let mut body = vec![0; length as usize - 4];
        from_client.read_exact(&mut body).await.unwrap();
        if body.starts_with(b"COPY ") {
            let statement = String::from_utf8(body).unwrap();
            let key = statement.split('\'').nth(1).unwrap().strip_prefix("s3://stage/").unwrap();
            let manifest = bucket.get(key).await.unwrap().unwrap().bytes;
            let manifest: serde_json::Value = serde_json::from_slice(&manifest).unwrap();
            let key = manifest["entries"][0]["url"].as_str().unwrap().strip_prefix("s3://stage/").unwrap();
            let (object, mut lines) = (bucket.get(key).await.unwrap().unwrap().bytes, String::new());
            flate2::read::GzDecoder::new(&object[..]).read_to_string(&mut lines).unwrap();
            let rows = lines.trim().replace('\n', ",");
            let block = format!(
                "DO $$ BEGIN INSERT INTO red SELECT * FROM json_populate_recordset(NULL::red, '[{rows}]'); \
                 EXCEPTION WHEN others THEN RAISE 'Load into table red failed' USING ERRCODE = 'XX000'; END $$\0"
            );
            body = block.into();
        }
        to_server
            .write_all(&[&tag[..], &(body.len() as u32 + 4).to_be_bytes(), &body].concat())
            .await
            .unwrap();
        tag = from_client.read_u8().await.into_iter().collect();
    }
}

async fn redshift_copies_staged_objects(server: &Server) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("redshift://{}/postgres", listener.local_addr().unwrap());
    let (mut context, directory) = (support::context(&[&url, "s3://stage"]), tempfile::tempdir().unwrap());
    let bucket =
        (context.open_bucket)(&format!("file://{}", directory.path().display()), &Default::default());
    let bucket = bucket.unwrap();
    tokio::spawn(mock_redshift(listener, server.port, bucket.clone()));
    context.open_bucket = Arc::new(move |_, _| Ok(bucket.clone()));
    let settings =
        [("user", "weir"), ("secret.password", PASSWORD), ("table", "red"), ("staging.url", "s3://stage")];
    let mut destination = postgres::open(&url, &mut Options::new(settings), &context).unwrap();
    let batch = batch_of(0, 0, &[r#"{"Id":1,"s":"a"}"#, r#"{"id":2,"s":"\u0000"}"#, r#"{"id":3}"#]);
    for _ in 0..2 {
        assert_eq!(indexes(&destination.write(&batch).await.unwrap()), [1]);
    }
    assert_eq!(server.sql("SELECT id, s FROM red ORDER BY id").await, "1|a;3|-");
    server.sql("ALTER TABLE red ADD CHECK (id > 0)").await;
    let values = [r#"{"id":4}"#, r#"{"id":0}"#, "{", r#"{"id":5}"#, r#"{"id":-1}"#, r#"{"id":6}"#];
    for _ in 0..2 {
        assert_eq!(indexes(&destination.write(&batch_of(1, 3, &values)).await.unwrap()), [1, 2, 4]);
    }
    assert_eq!(server.sql("SELECT id FROM red ORDER BY id").await, "1;3;4;5;6");
}

async fn certificates_are_verified(server: &Server) {
    let pem =
        |name| std::fs::read_to_string(server.directory.path().join(format!("data/{name}.crt"))).unwrap();
    let (authority, other) = (pem("authority"), pem("other"));
    for (host, mode, trusted, is_accepted) in [
        ("127.0.0.1", "", &*authority, true),
        ("127.0.0.1", "", &*other, false),
        ("localhost", "verify-full", &*authority, false),
        ("localhost", "verify-ca", &*authority, true),
        ("localhost", "verify-ca", &*other, false),
        ("localhost", "require", "", true),
    ] {
        let url = format!("postgres://{host}:{}/postgres", server.port);
        let settings = [
            ("user", "weir"),
            ("secret.password", PASSWORD),
            ("table", "t"),
            ("ssl.mode", mode),
            ("ssl.ca.pem", trusted),
        ];
        let result = postgres::open(&url, &mut Options::new(settings), &support::context(&[&url]))
            .unwrap()
            .test()
            .await;
        let is_refused =
            matches!(&result, Err(Failure::Refused(why)) if why.contains("invalid peer certificate"));
        assert!(if is_accepted { result.is_ok() } else { is_refused }, "{host} {mode}: {result:?}");
    }
}

/// Opening does no I/O.
#[tokio::test]
async fn a_remote_server_needs_trusted_certificates_by_default() {
    let (url, mut options) = ("postgres://db.example/a", Options::new([("user", "a"), ("table", "t")]));
    let why = postgres::open(url, &mut options, &support::context(&[url])).err().unwrap().to_string();
    assert!(why.contains("no trusted certificates"), "{why}");
}

#[tokio::test]
async fn a_server_without_tls_gets_no_password() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut destination = open(listener.local_addr().unwrap().port(), "t", &[("ssl.mode", "require")]);
    let mock = async {
        let (mut socket, mut received) = (listener.accept().await.unwrap().0, Vec::new());
        socket.write_all(b"N").await.unwrap();
        socket.read_to_end(&mut received).await.map(|_| received.len()).unwrap_or(0)
    };
    let (result, received) = tokio::join!(destination.test(), mock);
    assert!(
        matches!(&result, Err(Failure::Refused(why)) if why.contains("does not offer TLS")),
        "{result:?}"
    );
    assert!(received <= 8);
}

async fn a_frozen_owner_does_not_block_its_successor(server: &Server) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut former = open(listener.local_addr().unwrap().port(), "frozen", &[]);
    let batch = batch_of(0, 0, &[r#"{"n":1}"#]);
    let successor = async {
        let (mut from_client, mut to_client) = listener.accept().await.unwrap().0.into_split();
        let (mut from_server, mut to_server) =
            TcpStream::connect(("127.0.0.1", server.port)).await.unwrap().into_split();
        tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_server).await });
        let mut buffer = vec![0; 1 << 16];
        // The former owner never gets the request for the data of its `COPY`.
        loop {
            let length = from_server.read(&mut buffer).await.unwrap();
            if length == 0 || buffer[..length].windows(5).any(|bytes| bytes == b"G\0\0\0\x09") {
                break;
            }
            to_client.write_all(&buffer[..length]).await.unwrap();
        }
        let mut current = open(server.port, "frozen", &[("request.timeout.ms", "1500")]);
        assert!(matches!(current.write(&batch).await, Err(Failure::Unavailable(_))));
        for _ in 0..20 {
            if current.write(&batch).await.is_ok() {
                break;
            }
        }
    };
    assert!(tokio::join!(former.write(&batch), successor).0.is_err());
    assert_eq!(server.sql("TABLE frozen").await, "1");
}

async fn privileges_are_checked(server: &Server) {
    let setup = "CREATE SCHEMA s; CREATE TABLE s.t (n int); GRANT USAGE, CREATE ON SCHEMA s TO app";
    server.sql(&format!("CREATE USER app PASSWORD '{PASSWORD}'; {setup}")).await;
    let mut destination = open(server.port, "t", &[("user", "app"), ("schema", "s")]);
    let result = destination.test().await;
    assert!(matches!(&result, Err(Failure::Refused(why)) if why.contains("privilege INSERT")), "{result:?}");
    server.sql("GRANT INSERT ON s.t TO app").await;
    destination.test().await.unwrap();
    let rejections = destination.write(&batch_of(0, 0, &[r#"{"n":1}"#, r#"{"other":1}"#])).await.unwrap();
    assert!(indexes(&rejections) == [1] && rejections[0].reason.contains("does not own"), "{rejections:?}");
}

async fn empty_batches_count_and_restored_offsets_skip_nothing(server: &Server) {
    let mut destination = open(server.port, "counted", &[]);
    for batch in
        [batch(0, vec![]), batch_of(1, 1, &[r#"{"n":1}"#]), batch(2, vec![]), batch_of(3, 3, &[r#"{"n":2}"#])]
    {
        assert_eq!(destination.write(&batch).await, Ok(vec![]));
    }
    for number in [2, 3] {
        let result = destination.write(&batch_of(number, 3, &[r#"{"n":2}"#, r#"{"n":3}"#])).await;
        assert!(matches!(&result, Err(Failure::Refused(why)) if why.contains("were restored")), "{result:?}");
    }
    assert_eq!(server.sql("TABLE counted").await, "1;2");
}

async fn keys_of_any_type_replace_and_delete_rows(server: &Server) {
    let setup = "CREATE TYPE role AS ENUM ('a', 'b'); CREATE TABLE links (id uuid, role role)";
    server.sql(setup).await;
    let mut destination = open(server.port, "links", &[("mode", "upsert")]);
    assert!(destination.test().await.unwrap_err().to_string().contains("needs a primary key"));
    server.sql("ALTER TABLE links ADD PRIMARY KEY (id, role)").await;
    let id = "00112233-4455-6677-8899-aabbccddeeff";
    let change = |offset, id: &str, role: &str, value| {
        record(0, offset, Some(&format!(r#"{{"id":"{id}","role":"{role}"}}"#)), value)
    };
    let (row, upper) = (Some("{}"), id.to_uppercase());
    let first = vec![change(0, id, "a", row), change(1, &upper, "a", row), change(2, id, "b", row)];
    assert_eq!(destination.write(&batch(0, first)).await, Ok(vec![]));
    let second = vec![change(3, id, "a", None), change(4, id, "c", row), change(5, id, "b", row)];
    assert_eq!(indexes(&destination.write(&batch(1, second)).await.unwrap()), [1]);
    assert_eq!(server.sql("TABLE links").await, format!("{id}|b"));
    let third = vec![change(6, id, "b", row), change(7, &upper, "b", None)];
    assert_eq!(destination.write(&batch(2, third)).await, Ok(vec![]));
    assert_eq!(server.sql("TABLE links").await, "");
}

async fn json_and_bytes_from_debezium_are_decoded(server: &Server) {
    server.sql("CREATE TABLE documents (id int PRIMARY KEY, one jsonb, many json[], data bytea)").await;
    let event = r#"{"op":"c","after":{"id":1,"one":"{\"a\":2}","many":["[3]"],"data":"AQID"}}"#;
    let mut destination = open(server.port, "documents", &[("mode", "debezium"), ("key.fields", "id")]);
    assert_eq!(destination.write(&batch_of(0, 0, &[event])).await, Ok(vec![]));
    assert_eq!(server.sql("SELECT one ->> 'a', many[1] ->> 0, data FROM documents").await, r"2|3|\x010203");
}

async fn ten_thousand_names_and_a_changed_type_are_dead_letters(server: &Server) {
    let mut values: Vec<_> = (0..10_000).map(|n| format!(r#"{{"f{n}":true}}"#)).collect();
    values.push(r#"{"f0":"text"}"#.to_owned());
    let batch = batch_of(0, 0, &values.iter().map(String::as_str).collect::<Vec<_>>());
    let rejections = open(server.port, "wide", &[]).write(&batch).await.unwrap();
    assert_eq!(indexes(&rejections), (1000..=10_000).collect::<Vec<_>>());
    assert!(
        rejections[0].reason.contains("1000 columns") && rejections[9000].reason.contains("another type")
    );
    assert_eq!(open(server.port, "wide", &[]).write(&batch).await, Ok(rejections));
    assert_eq!(server.sql("SELECT count(*) FROM wide").await, "1000");
}
