//! Starts MinIO, Iceberg's reference catalog and Spark, and runs the other readers.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Arc;

use delivery::destination::{Context, Destination, StoreError};
use tempfile::TempDir;

const RUNTIMES: &str = "../../tests/runtimes.sh";
const KEYS: [&str; 2] = ["weir-test", "weir-test-secret"];

fn output(command: &mut Command) -> String {
    let output = command.stderr(Stdio::inherit()).output().unwrap();
    assert!(output.status.success(), "{command:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

fn software(name: &str) -> String {
    crate::support::software(name).expect("the long suite needs all its programs")
}

/// A command whose AWS library uses only this server.
fn command(program: &str, endpoint: &str) -> Command {
    let mut command = Command::new(program);
    command.envs([("AWS_ACCESS_KEY_ID", KEYS[0]), ("AWS_SECRET_ACCESS_KEY", KEYS[1])]);
    command.envs([("AWS_ENDPOINT_URL", endpoint), ("AWS_REGION", "us-east-1")]);
    command.env("AWS_EC2_METADATA_DISABLED", "true").env_remove("AWS_SESSION_TOKEN");
    command
}

fn java(class_path: &str, endpoint: &str) -> Command {
    let mut java = command("java", endpoint);
    java.args(["-Xmx768m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", class_path]);
    java.stdin(Stdio::piped()).stdout(Stdio::piped());
    java
}

/// The sorted rows that a reader of `read.py` finds. `query` has its arguments after the reader.
pub(crate) fn read(reader: &str, query: [&str; 4], endpoint: &str) -> String {
    let path = software(reader.trim_end_matches("-copy"));
    let python = if reader == "clickhouse" { format!("{path}/bin/python") } else { path };
    output(command(&python, endpoint).args(["tests/iceberg/read.py", reader]).args(query))
}

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub(crate) struct Lake {
    catalog: String,
    endpoint: String,
    context: Context,
    spark: Server,
    results: BufReader<ChildStdout>,
    _servers: [Server; 2],
    _directory: TempDir,
}

impl Lake {
    pub(crate) fn start() -> Lake {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().to_str().unwrap();
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let endpoint = format!("http://127.0.0.1:{port}");
        let store = command(RUNTIMES, &endpoint).args(["s3", path, &port.to_string()]).spawn();
        let store = Server(store.unwrap());
        let retries = ["--retry", "60", "--retry-delay", "1", "--retry-all-errors", "--silent"];
        let bucket = format!("{endpoint}/lake");
        output(command(RUNTIMES, &endpoint).arg("s3-curl").args(retries).args(["-X", "PUT", &bucket]));

        let files = [
            "io-impl=org.apache.iceberg.aws.s3.S3FileIO",
            "s3.path-style-access=true",
            &format!("s3.endpoint={endpoint}"),
        ];
        let mut server = java(&format!("{}/*", software("iceberg-catalog")), &endpoint);
        server.args(["tests/iceberg/Catalog.java", "0", "jdbc.schema-version=V1", "clients=1"]).args(files);
        server.args(["warehouse=s3://lake/tables", &format!("uri=jdbc:sqlite:{path}/catalog.db")]);
        let (mut server, mut line) = (Server(server.spawn().unwrap()), String::new());
        BufReader::new(server.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        let catalog = format!("http://127.0.0.1:{}", line.trim().parse::<u16>().unwrap());

        let mut spark = spark(path, &endpoint);
        let own = ["type=rest", "cache-enabled=false", &format!("uri={catalog}")];
        spark.args(own.iter().chain(&files).map(|it| format!("spark.sql.catalog.weir.{it}")));
        let mut spark = Server(spark.spawn().unwrap());
        let results = BufReader::new(spark.0.stdout.take().unwrap());

        let mut context = crate::support::context(&[&catalog, &endpoint, "s3://lake/tables"]);
        let (host, allowed) = (context.host.clone(), Arc::clone(&context.allowed));
        context.open_bucket = Arc::new(move |url, credentials| {
            assert!(credentials["AWS_ENDPOINT_URL"].starts_with("http://127.0.0.1:"));
            let checks = cloud::DeliveryChecks {
                url: &|url| allowed.check(url).map_err(|why| why.to_string()),
                endpoint: &|url| allowed.check_endpoint(url).map_err(|why| why.to_string()),
            };
            cloud::open_for_delivery(url, credentials, checks, false, &host).map_err(StoreError::Open)
        });
        Lake { catalog, endpoint, context, spark, results, _servers: [server, store], _directory: directory }
    }

    pub(crate) fn open(&self, table: &str, settings: &[(&str, &str)]) -> Box<dyn Destination> {
        self.open_at(&self.catalog, &[&[("table", table)], settings].concat())
    }

    pub(crate) fn open_at(&self, url: &str, settings: &[(&str, &str)]) -> Box<dyn Destination> {
        let store = [
            ("aws.access.key.id", KEYS[0]),
            ("secret.aws.secret.access.key", KEYS[1]),
            ("aws.endpoint.url", &self.endpoint),
            ("aws.region", "us-east-1"),
        ];
        crate::iceberg::open(&format!("iceberg+{url}"), &[settings, &store].concat(), &self.context)
    }

    /// Starts a statement in Spark.
    pub(crate) fn send(&mut self, statement: &str) {
        writeln!(self.spark.0.stdin.as_mut().unwrap(), "{statement}").unwrap();
    }

    /// Waits for the rows of the oldest statement, or for its error.
    pub(crate) fn result(&mut self) -> String {
        let mut line = String::new();
        assert_ne!(self.results.read_line(&mut line).unwrap(), 0, "Spark has stopped");
        line.trim().to_owned()
    }

    pub(crate) fn sql(&mut self, statement: &str) -> String {
        self.send(statement);
        let result = self.result();
        assert!(!result.starts_with("error: "), "{statement}: {result}");
        result
    }

    pub(crate) fn read(&mut self, reader: &str, table: &str, columns: &str, filter: &str) -> String {
        match reader {
            "spark" => self.sql(&format!("SELECT {columns} FROM {table} WHERE {filter}")),
            _ => read(reader, [&self.catalog, table, columns, filter], &self.endpoint),
        }
    }
}

fn spark(directory: &str, endpoint: &str) -> Command {
    let jars = software("iceberg-spark");
    let mut spark = java(&format!("{jars}/spark/*:{jars}/*"), endpoint);
    let packages = ["java.lang", "java.lang.invoke", "java.net", "java.nio", "java.util", "sun.nio.ch"];
    spark.args(
        packages
            .iter()
            .chain(&["sun.util.calendar"])
            .map(|it| format!("--add-opens=java.base/{it}=ALL-UNNAMED")),
    );
    // Iceberg's Netty needs it on Java 25.
    spark.arg("--sun-misc-unsafe-memory-access=allow");
    spark.env("SPARK_LOCAL_IP", "127.0.0.1").arg(format!("-Djava.io.tmpdir={directory}"));
    spark.args([
        "tests/iceberg/Sql.java",
        "spark.ui.enabled=false",
        "spark.log.level=ERROR",
        "spark.driver.host=127.0.0.1",
        "spark.sql.shuffle.partitions=1",
        "spark.sql.session.timeZone=UTC",
        &format!("spark.sql.warehouse.dir={directory}/spark"),
        "spark.sql.extensions=org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions",
        "spark.sql.catalog.weir=org.apache.iceberg.spark.SparkCatalog",
        "spark.sql.defaultCatalog=weir",
    ]);
    spark
}
