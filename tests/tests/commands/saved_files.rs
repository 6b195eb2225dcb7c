//! Tests that every user-edited file that `weir` reads gives the same result in all common text formats.
//!
//! The variants are a byte-order mark, UTF-16, Latin-1, CRLF and CR line endings, and invisible whitespace.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use tests::process::{Node, free_port, weir_binary};

pub(crate) type Form = (&'static str, Vec<u8>);

/// A clean text as editors and shells of several systems save it.
pub(crate) fn saved(clean: &str) -> Vec<Form> {
    let utf16 = |order: fn(u16) -> [u8; 2]| {
        let text = clean.replace('\n', "\r\n");
        "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(order).collect()
    };
    vec![
        ("clean", clean.into()),
        ("with a byte-order mark", format!("\u{feff}{clean}").into()),
        ("UTF-16 of Windows", utf16(u16::to_le_bytes)),
        ("UTF-16, the other order", utf16(u16::to_be_bytes)),
        ("Latin-1", clean.chars().map(|c| u8::try_from(c).expect("the sample has Latin letters")).collect()),
        ("Windows line ends", clean.replace('\n', "\r\n").into()),
        ("old Mac line ends", clean.replace('\n', "\r").into()),
        ("no line end at the end", clean.trim_end().into()),
    ]
}

/// The same, and with blanks that came along when lines were typed or copied.
fn typed(clean: &str) -> Vec<Form> {
    let around =
        |blank: &str| clean.lines().map(|line| format!("{blank}{line}{blank}\n")).collect::<String>();
    let mut forms = saved(clean);
    forms.extend([
        ("blanks around lines", around("  ").into()),
        ("tabs around lines", around("\t").into()),
        ("non-breaking spaces around lines", around("\u{a0}").into()),
        ("blanks around =", clean.replace('=', " = ").into()),
    ]);
    forms
}

fn printed(output: Output, form: &str) -> String {
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{form}: {error}");
    String::from_utf8(output.stdout).unwrap() + &error
}

/// Runs a command on a file in each of its forms, and expects the same output each time.
fn expect_the_same(file: &Path, forms: Vec<Form>, args: &[&str]) -> String {
    let mut expected = None;
    for (form, bytes) in forms {
        std::fs::write(file, bytes).unwrap();
        let mut command = Command::new(weir_binary());
        command.env_remove("WEIR_BOOTSTRAP").args(args).stdin(Stdio::null());
        let output = printed(command.output().unwrap(), form);
        let expected = expected.get_or_insert_with(|| output.clone());
        assert_eq!(output, *expected, "{form}");
    }
    expected.expect("there is a clean form")
}

#[test]
fn a_servers_settings_and_the_owner_of_a_directory_are_read_in_every_form() {
    let dir = tempfile::tempdir().unwrap();
    let (config, at) = (dir.path().join("server.properties"), dir.path().display());
    let clean = format!(
        "# C:\\users\\me\nprocess.roles=broker,controller\nnode.id=3\ncontroller.listener.names=controller\n\
         listeners=plaintext://127.0.0.1:{},CONTROLLER://127.0.0.1:{}\nauto.create.topics.enable=TRUE\n\
         log.dirs={at}/donn\u{e9}es,{at}/b\nmetadata.log.dir={at}/meta\n",
        free_port(),
        free_port()
    );
    std::fs::write(&config, &clean).unwrap();
    let config_arg = config.to_str().unwrap();
    let format = ["storage", "format", "-t", "Z\u{fc}rich: 1", "--config", config_arg];
    printed(Command::new(weir_binary()).args(format).output().unwrap(), "format");
    let info = ["storage", "info", "-o", "json", "--config", config_arg];
    let shown = expect_the_same(&config, typed(&clean), &info);
    assert!(shown.matches("Z\u{fc}rich: 1").count() == 3 && shown.contains("donn\u{e9}es"), "{shown}");

    std::fs::write(&config, &clean).unwrap();
    let meta = dir.path().join("b/meta.properties");
    let written = std::fs::read_to_string(&meta).unwrap();
    assert!(written.is_ascii(), "any reader of properties takes it: {written}");
    assert_eq!(expect_the_same(&meta, typed(&written), &info), shown);
}

#[test]
fn a_clients_settings_and_plans_are_read_in_every_form() {
    let node = Node::start(&[]);
    assert!(node.weir(&["topic", "create", "t", "--partitions", "2"]).status.success());
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let (client, plan, topics) = (path("client.properties"), path("plan.json"), path("topics.json"));
    let clean = format!(
        "bootstrap.servers={}\nsecurity.protocol=plaintext\nrequest.timeout.ms=15000\nclient.id=Z\u{fc}rich\n",
        node.bootstrap()
    );
    let listed = expect_the_same(
        Path::new(&client),
        typed(&clean),
        &["topic", "list", "-o", "json", "--command-config", &client],
    );
    assert!(listed.contains("\"t\""), "{listed}");

    let clean = "{ \"version\": 1,\n  \"partitions\": [\n    {\"topic\": \"t\", \"partition\": 1, \"replicas\": [1]}\n] }\n";
    let verify = ["partition", "reassign", "--verify", "-b", &node.bootstrap(), "--file", &plan];
    expect_the_same(Path::new(&plan), saved(clean), &verify);
    let elect = ["partition", "elect", "preferred", "-b", &node.bootstrap(), "--file", &plan];
    expect_the_same(Path::new(&plan), saved(clean), &elect);
    let bootstrap = node.bootstrap();
    let generate = ["partition", "reassign", "-b", &bootstrap, "--topics-to-move-json-file", &topics];
    expect_the_same(Path::new(&topics), saved("{\"topics\":\n [{\"topic\": \"t\"}]}\n"), &generate);
}

#[test]
fn lines_become_the_same_records_in_every_form() {
    let node = Node::start(&[]);
    let produce = |topic: &str, bytes: &[u8], options: &[&str]| {
        let mut command = Command::new(weir_binary());
        command.args(["produce", topic, "-b", &node.bootstrap()]).args(options);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(bytes).unwrap();
        assert!(child.wait().unwrap().success());
        let read = node.weir(&["consume", topic, "--from", "earliest", "--exit-at-end"]);
        String::from_utf8(read.stdout).unwrap()
    };
    for (at, (form, bytes)) in saved("1\n\nZurich 2\n").into_iter().enumerate() {
        assert_eq!(produce(&format!("t{at}"), &bytes, &[]), "1\n\nZurich 2\n", "{form}");
    }
    assert_eq!(produce("raw", b"1\r\n2\r3\n", &["--raw"]), "1\r\n2\r3\n");
}

#[test]
fn an_invalid_file_is_reported_with_its_name_line_setting_and_advice() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("some.properties");
    let unmarked: Vec<u8> = "node.id=1\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let server: &[(&[u8], &[&str])] = &[
        (&unmarked, &["line 1", "UTF-16", "save the file as UTF-8"]),
        (b"node.id=1\nnum.partitions=1\xc2\xa0000\n", &["line 2", "num.partitions", "U+00A0"]),
        (b"node.id=1\nlisteners=A://h:1,\\ \n B://h:2\n", &["line 2", "backslash", "remove it"]),
        (b"node.id=1\nprocess.roles=broker\nlisteners=9092\n", &["line 3", "listeners", "NAME://host:port"]),
    ];
    let client: &[(&[u8], &[&str])] = &[
        (b"a=b\nrequest.timeout.ms=15s\n", &["line 2", "request.timeout.ms", "15000"]),
        (b"security.protocol=tls\n", &["line 1", "security.protocol", "SASL_SSL"]),
        (b"security.protocol=sasl_ssl\n", &["sasl.jaas.config", "must be set"]),
    ];
    let commands: [(&[&str], _); 2] =
        [(&["storage", "info", "--config"], server), (&["topic", "list", "--command-config"], client)];
    for (args, cases) in commands {
        for (bytes, named) in cases {
            std::fs::write(&file, bytes).unwrap();
            let output = Command::new(weir_binary()).args(args).arg(&file).output().unwrap();
            let said = String::from_utf8_lossy(&output.stderr);
            assert!(!output.status.success() && said.contains("some.properties"), "{said}");
            assert!(named.iter().all(|word| said.contains(word)), "{named:?}: {said}");
        }
    }
}
