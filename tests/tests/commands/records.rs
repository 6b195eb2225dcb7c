//! Tests the input of `weir produce` and the output of `weir consume`.

use tests::command::{weir, weir_with_input};
use tests::process::Node;

use crate::commands::saved_files::saved;

#[test]
fn keys_and_tombstones_are_written_or_the_mistake_is_named() {
    let node = Node::start(&[]);
    let produce = |options: &str, input: &str| {
        weir_with_input(&node.bootstrap(), &format!("produce t {options}"), input)
    };
    produce("--key a -H h=1 -H i=2", "x:1\n").out();
    produce(r"-k \t", "b\t\\t\n\nc\\t\n").out();
    produce("-k : -Z", "d:\n").out();
    produce("--key e --tombstone", "").out();
    produce("--tombstone", "f\n\n").out();
    let stopped = produce("-k :", "g:1\nh;2\ni:3\n");
    assert!(stopped.code == 1 && stopped.err.contains("line 2: it has no key separator"), "{stopped:?}");
    assert!(produce("-k user1 --dry-run", "the user1 logged in").err.contains("--key sets a key"));
    assert!(produce("", "").err.contains("no records"));
    let consume = |options: &str| weir(&node.bootstrap(), &format!("consume t -f earliest -e {options}"));
    assert_eq!(consume("--format %k=%v/%V;").out(), r"a=x:1/3;b=\t/2;c=/0;d=/-1;e=/-1;f=/-1;g=1/1;");
    assert_eq!(consume(r"-n 1 --format %t-%p@%o\t%h\x20%h{i}%%\n").out(), "t-0@0\th=1,i=2 2%\n");
    for format in ["json", "%é", "%", "%h{a"] {
        assert_eq!(consume(&format!("--format {format}")).code, 2, "{format}");
    }
}

#[test]
fn produce_reads_the_json_of_consume_however_it_was_saved() {
    let node = Node::start(&["num.partitions=2", "log.retention.ms=-1"]);
    let bootstrap = &node.bootstrap();
    let printed = concat!(
        r#"{"headers":[["h",null],["h",{"base64":"/w=="}]],"key":"k","offset":0,"partition":1,"timestamp":5,"#,
        r#""topic":"t","value":"zwei\r\nZeilen ü"}"#,
        "\n",
        r#"{"headers":[],"key":{"base64":"gA=="},"offset":1,"partition":1,"timestamp":6,"topic":"t","value":null}"#,
        "\n",
    );
    for (number, (how, bytes)) in saved(printed).into_iter().enumerate() {
        weir_with_input(bootstrap, &format!("produce t{number} --input json"), bytes).out();
        let copy = weir(bootstrap, &format!("consume t{number} -f earliest -e -o json")).out();
        assert_eq!(copy, printed.replace("\"t\"", &format!("\"t{number}\"")), "{how}");
    }
    weir(bootstrap, "topic create narrow -p 1").out();
    assert!(weir_with_input(bootstrap, "produce narrow -i json", printed).err.contains("--repartition"));
    weir_with_input(bootstrap, "produce narrow -i json --repartition", printed).out();
    weir_with_input(bootstrap, "produce narrow -i json", printed.replace("\"t\"", "\"t0\"")).out();
    assert!(weir_with_input(bootstrap, "produce narrow -i json", "{\"value\":1").err.contains("ends inside"));
    assert!(weir_with_input(bootstrap, "produce narrow", printed).err.contains("--input json"));
}

#[test]
fn consume_reads_several_topics_and_explains_an_empty_result() {
    let node =
        Node::start(&["offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1"]);
    let run = |line: &str| weir(&node.bootstrap(), line);
    run("produce a -v 1").out();
    run("produce b -v 2").out();
    for membership in ["", "--group g", "--share s"] {
        let out = run(&format!("consume a b a -f earliest -e --format %t%v {membership}")).out();
        assert!(out == "a1b2" || out == "b2a1", "{membership}: {out}");
    }
    for options in ["", "--from 100", "--from 2999-01-01", "--from last:0", "--group new"] {
        let empty = run(&format!("consume a -e {options}"));
        assert!(empty.err.contains("no records: ") && empty.out().is_empty(), "{options}");
    }
}
