//! The results and limits of jq expressions.

use jaq_core::load::{Arena, File, Loader};
use jaq_core::{Compiler, Ctx, Vars, data};
use jaq_json::Val;

use super::value;
use crate::{Expression, Value};

fn run(text: &str, input: &str) -> Result<Option<String>, String> {
    let expression = Expression::compile(text).map_err(|error| error.0)?;
    expression.run(value(input)).map(|output| output.map(|value| value.to_json())).map_err(|error| error.0)
}

fn read_with_jaq(text: &str) -> Val {
    jaq_json::read::parse_single(text.as_bytes()).unwrap()
}

/// The first output, or None after an error.
fn run_with_jaq(code: &str, input: &str) -> Option<Val> {
    // Some of the other definitions need regular expressions or time zones.
    let names = "null isboolean isnumber isstring isarray isobject abs type values nulls booleans numbers strings arrays \
                 objects scalars add min_by max_by min max unique_by unique keys flatten @text";
    let is_needed =
        |name, arguments| names.split(' ').any(|known| known == name) || (name, arguments) == ("split", 1);
    let standard = jaq_std::defs().filter(|known| is_needed(known.name, known.args.len()));
    let (arena, definitions) = (Arena::default(), jaq_core::defs().chain(standard).chain(jaq_json::defs()));
    let modules = Loader::new(definitions).load(&arena, File { code, path: () }).unwrap();
    let functions = jaq_core::funs().chain(jaq_std::base_funs()).chain(jaq_json::funs());
    let filter = Compiler::default().with_funs(functions).compile(modules).unwrap();
    let context = Ctx::<data::JustLut<Val>>::new(&filter.lut, Vars::new([]));
    filter.id.run((context, read_with_jaq(input))).next().unwrap().ok()
}

const INPUT: &str = r#"{"n":7,"x":2.5,"s":"Héllo, world","t":true,"z":null,"l":[3,1,2,1],
    "o":{"b":1,"a":{"c":2}},"r":[{"k":"b","v":1},{"k":"a","v":2},{"k":"b","v":3}]}"#;

/// An expression ends with its line, or with a semicolon and two spaces.
const COMPARED: &str = r#".;  .o.a.c;  .missing.deeper;  .l[-1], .l[9], .l[1:3], .l[:-1], .s[1:4];  .o[];  .n[]?;  .n.a?
    .n.a;  .n[];  .o["b"], .l[.o.b];  .r[].k;  {n, "x", y: .s, (.r[0].k): 1};  {a: (1, 2), b: (3, 4)};  {a: empty}
    .n + 1, .n - .x, .n * .x, .n / 2, .n % 4, -.n;  .s + "!", .l + [0], .l - [1], .z + 1;  .s + 1;  .s / ", "
    .o + {a: 1}, .o * {a: {d: 3}};  .n < 8, .n >= 8, .s == "a", .l != [3], .z < false, .l < .o, .x <= 2.50, 7.0 == .n
    .o == {a: {c: 2}, b: 1};  .t and .z, .t or .z, (.z | not);  .z // 1, (.z, false, 2, 3) // 4;  empty // 5
    if .z then 1 elif .t then 2 else 3 end;  .n | if . > 9 then 0 end;  try error("x") catch .;  try (1, error("x"), 2)
    .n as $a | .l[] as $b | {$a, c: ($a + $b)};  "a\(.n)b\(.o)\n";  @json "v=\(.s)";  .n | @text
    .o.a.d = .n;  .l[] |= . * 2;  .n += 1 | .z //= 5;  (.r[] | select(.k == "b") | .v) = 0;  .o | map_values(tostring)
    del(.o.a, .s);  .l | del(.[0]);  .l | del(.[] | select(. == 1));  .o | del(.nothing);  .l | map(select(. > 1))
    .[] | type;  (.s, .l, .o, .z, -3) | length;  .s | utf8bytelength;  .o | keys, keys_unsorted, has("a"), has("q")
    .l | has(3), has(4), add, reverse, sort, unique, min, max, first, last;  [] | add, min, any, all
    .r | sort_by(.k), group_by(.k), unique_by(.k), min_by(.v), max_by(.v);  .l | any(. > 2), all(. > 2)
    first(.l[]), isempty(.l[]), isempty(empty);  any(.r[]; .v == 2), all(.r[]; .v > 0);  [.[]] | sort
    .o | to_entries, (to_entries | from_entries), with_entries(.key += "x");  [1, [2, [3]]] | flatten
    .s | ascii_downcase, ascii_upcase, startswith("Hé"), endswith("x"), ltrimstr("H"), rtrimstr("ld"), split("l")
    " a " | trim;  [.r[].k] | join("-");  contains({s: "world", l: [1, 2]}), contains({o: {q: 1}})
    "b" | in({b: 1}), inside("abc");  .o | tojson, (tojson | fromjson);  "12" | tonumber;  "x" | tonumber
    (.x, -2.5, .n) | floor, ceil, round, abs;  getpath(["o", "a", "c"]), setpath(["o", "b"]; 9)
    [.[] | numbers], [.[] | strings], [.[] | booleans], [.[] | nulls], [.[] | arrays], [.[] | objects]
    walk(if type == "object" then with_entries(.key |= ascii_upcase) end);  walk(values);  .l | walk(., 0)
    . as $r | .o | $r.l[.b], $r.r[].k, ($r.o | keys), (1 as $at | $r.l[$at]), $r.n.a?
    [.[] | values], [.[] | scalars]"#;

#[test]
fn results_equal_those_of_jaq() {
    let mut differences = Vec::new();
    for text in COMPARED.lines().flat_map(|line| line.split(";  ")) {
        let text = format!("[{}]", text.trim());
        Expression::compile(&text).unwrap();
        let (own, expected) = (run(&text, INPUT), run_with_jaq(&text, INPUT));
        if own.clone().ok().map(|json| read_with_jaq(&json.unwrap())) != expected {
            differences.push(format!("{text}: {own:?}, but jaq has {expected:?}"));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn times_large_numbers_and_missing_places_have_exact_results() {
    let cases = [
        (r#"1799073000.9 | strftime("%Y/%m/%d %H%%"), todate"#, r#""2027/01/04 14%","2027-01-04T14:30:00Z""#),
        (r#""2027-01-04T15:30:00+01:00" | fromdate, strftime("%T")"#, r#"1799073000,"14:30:00""#),
        ("9223372036854775807 + 1, 9007199254740993 > 9007199254740992.5", "9223372036854775808,true"),
        ("try (9007199254740993 * 0.5) catch 0, try (1 / 0) catch 1, 6 / 3", "0,1,2"),
        ("(1, 2) + (10, 20), (2 | IN(1, 2), IN(3))", "11,12,21,22,true,false"),
        (r#"reverse, ("w6k" | @base64d), ([{k: "a", v: 1}] | from_entries)"#, r#"[],"é",{"a":1}"#),
        ("{time: 1799073000999} | .time |= (. / 1000 | todate)", r#"{"time":"2027-01-04T14:30:00Z"}"#),
        (r#""007", "+5.43", ".89", "-00.5e1", "5.", " 0 " | tonumber"#, "7,5.43,0.89,-0.5e1,5,0"),
        (r#""", ".", "1e", "0x1", "1 2", "--1", "nan", "[1]", null | tonumber?"#, ""),
        (r#"("true", false, "yes" | toboolean?), (-1.5, 1.5 | trunc)"#, "true,false,-1,1"),
        (r#"1799073000123456789 / (1e9, 1000000000) | strftime("%S.%7f")"#, r#""00.1234567","00.1234567""#),
        (r#""04.01.2027 15:30:00.5 +0100" | fromdate("%d.%m.%Y %T%.f %z")"#, "1799073000.500000000"),
        (r#""19700102", "1970" | fromdate("%Y%m%d")?"#, "86400"),
        (
            r#"{a: {b: {c: 1}, d: [{e: 2}]}}, {a_b: 1, a: {b: 2}} | flatten_keys("_")?"#,
            r#"{"a_b_c":1,"a_d":[{"e":2}]}"#,
        ),
        (".a.b[2] = 1", r#"{"a":{"b":[null,null,1]}}"#),
        ("[0, 1, 2, 3] | del(.[0], .[-1], .[3])", "[1,2]"),
        (r#""é" | @base64 | ., @base64d"#, r#""w6k=","é""#),
    ];
    for (text, expected) in cases {
        assert_eq!(run(&format!("[{text}]"), "null"), Ok(Some(format!("[{expected}]"))), "{text}");
    }
}

#[test]
fn times_and_patterns_have_the_results_of_jq() {
    for (text, expected) in [
        (
            r#"1704164645 | strftime("%y%m%d %j %-m %b %V %s %Z %%Z")"#,
            r#""240102 002 1 Jan 01 1704164645 UTC %Z""#,
        ),
        ("1704164645 | gmtime | ., (.[3] += 24 | mktime)", "[2024,0,2,3,4,5,2,1],1704251045"),
        (r#""2024-01-02T03:04:05" + ("Z", "+0900", "-01:00") | strptime("%FT%T%z")[3]"#, "3,3,3"),
        (r#""02/Jan/2024" | strptime("%d/%b/%Y") | strftime("%F")"#, r#""2024-01-02""#),
        (r#""9999-12-31T23:59:59Z" | fromdateiso8601 | todateiso8601"#, r#""9999-12-31T23:59:59Z""#),
        (r#""a.1-é.22" | sub("\\.\\d+"; ""), gsub("(?<n>\\d+)"; "<\(.n)>")"#, r#""a-é.22","a.<1>-é.<22>""#),
        (
            r#""éa1b2" | test("A"), test("A"; "i"), match("\\d").offset, capture("(?<n>b)")"#,
            r#"false,true,2,{"n":"b"}"#,
        ),
        (r#""a1b2" | scan("\\d"), scan("(a)(1)"), splits("\\d")"#, r#""1","2",["a","1"],"a","b","""#),
    ] {
        assert_eq!(run(&format!("[{text}]"), "null"), Ok(Some(format!("[{expected}]"))), "{text}");
    }
    let now = Expression::compile_with_time("now | floor").unwrap();
    assert_eq!(now.run_at(Value::Null, 7900), Ok(Some(Value::Long(7))));
    let long = format!("{:?}", "a".repeat(20_000));
    assert!(run(r#"test("(a?){900}b")"#, &long).unwrap_err().contains("too much time"));
}

#[test]
fn formats_and_numbers_can_have_the_text_of_jq_1_6() {
    for (text, expected) in [
        (r#""é ~!/'<&" | @uri, @html"#, r#""%C3%A9%20~!%2F'%3C%26","é ~!/&apos;&lt;&amp;""#),
        (r#"[1, "a\"\t", null, true] | @csv, @tsv"#, r#""1,\"a\"\"\t\",,true","1\ta\"\\t\t\ttrue""#),
        (r#""aé" | explode | ., implode, ([["a"], [[1]]][] | implode?)"#, r#"[97,233],"aé""#),
        (r#""a,b,,," | index(","), rindex(","), indices(",,"), index("x")"#, "1,5,[3],null"),
        ("[1, 2, 1] | indices(1), indices([1, 2]), indices([]), (null | index(1))", "[0,2],[0],[],null"),
        (r#"tojson, (.[0] | tostring, "v\(.)"), .[2]"#, r#""[1,1.5,1000,0.0001,1e-05,1e+17]","1","v1",1000"#),
    ] {
        let expression = Expression::compile(&format!("[{text}]")).unwrap().printing_like_1_6(true);
        let output = expression.run(value("[1.0, 1.50, 1e3, 1e-4, 0.00001, 1e17]")).unwrap().unwrap();
        assert_eq!(output.to_json(), format!("[{expected}]"), "{text}");
    }
    let by_default = run(r#"[tostring, ("é!" | @uri, index("!"))]"#, "1.0");
    assert_eq!(by_default, Ok(Some(r#"["1.0","%C3%A9%21",1]"#.into())));
}

#[test]
fn typed_values_pass_through_unchanged() {
    let typed = [
        Value::Timestamp { micros: 1_500_000, has_zone: true },
        Value::Decimal { unscaled: -1250, scale: 2 },
        Value::Bytes(vec![0xff, 0].into()),
        Value::Number("0.12345678901234567890123".into()),
        Value::Float(0.1),
        Value::Map(vec![(Value::Long(1), Value::Date { days: 3 })]),
    ];
    let input = Value::List(typed.to_vec());
    let output = |text| Expression::compile(text).unwrap().run(input.clone()).unwrap().map(Value::into_owned);
    assert_eq!(
        output("{a: reverse} | .b = 1 | with_entries(.) | .a | map(.) | reverse"),
        Some(input.clone())
    );
    let text = r#"[.[0] > "1970-01-01T00:00:01Z", .[0][:4], .[1] * 3, (.[1] | floor, round), .[5]["1"]]"#;
    assert_eq!(output(text).unwrap().to_json(), r#"[true,"1970",-37.50,-13,-13,"1970-01-04"]"#);
}

#[test]
fn no_output_filters_and_several_are_an_error() {
    fn assert_shared<T: Send + Sync>() {}
    assert_shared::<(Expression, crate::SchemaDecoder)>();
    assert_eq!(run("select(.n > 7)", INPUT), Ok(None));
    assert!(run(".l[]", INPUT).unwrap_err().contains("more than one output"));
    let only_filters = |text| Expression::compile(text).unwrap().only_filters();
    assert_eq!(
        ["select(.a) | select(.b)", ".", ".a", "select(.a) | .b = 1"].map(only_filters),
        [true, true, false, false]
    );
}

#[test]
fn everything_outside_the_subset_is_rejected_when_it_is_compiled() {
    let texts = [
        "def f: f; f",
        "..",
        "recurse",
        "reduce .[] as $x (0; .)",
        "foreach .[] as $x (0; .)",
        "range(9)",
        "repeat(.)",
        "while(true; .)",
        "until(false; .)",
        "label $a | 1",
        "env",
        "$ENV",
        "$__loc__",
        "input",
        "inputs",
        "halt",
        "now",
        "debug",
        "test(.a)",
        r#"test("(")"#,
        r#"test("(?=a)")"#,
        r#"test("a"; "q")"#,
        r#"strftime("%J")"#,
        r#"strptime("%")"#,
        "import \"a\" as a; .",
        "@sh",
        "_0",
        "1 = 2",
        ". as [$a] | 1",
        "",
        ".a |",
        "(",
    ];
    for text in texts {
        assert!(Expression::compile(text).unwrap_err().0.starts_with("invalid jq expression: "), "{text}");
    }
}

#[test]
fn long_and_deep_expressions_do_not_overflow_the_stack() {
    let shapes = [
        ("(", ")"),
        ("[", "]"),
        ("{a:", "}"),
        ("-", ""),
        ("try ", ""),
        (".|", ""),
        (".=", ""),
        ("1+", ""),
        ("1,", ""),
    ];
    let more = [
        ("\"\\(", ")\""),
        ("map(", ")"),
        ("any(", ")"),
        ("walk(", ")"),
        (".//", ""),
        ("", ".a"),
        ("if . then ", " end"),
    ];
    for (open, close) in shapes.into_iter().chain(more) {
        for count in [8, 30, 60, 120, 255, 2000, 100_000] {
            let outcome = run(&format!("{}.a{}", open.repeat(count), close.repeat(count)), "null");
            assert!(count < 100_000 || outcome.is_err());
        }
    }
}

#[test]
fn huge_work_and_output_end_with_an_error_that_try_cannot_catch() {
    let doubled = |step: &str| format!("{}length", format!("{step} | ").repeat(40));
    let texts = [
        format!(".s | {}", doubled(". + .")),
        format!(".s | {}", doubled("tojson")),
        format!(".s | {}", doubled("\"\\(.)\\(.)\"")),
        format!(".s | {}", doubled("[.] | @csv")),
        doubled("[., .]"),
        format!("{} | empty", doubled("(., .)")),
        format!("{{{}z: 1}}", "a: .l[], ".repeat(30)),
        format!("{}empty", ".l[] as $a | ".repeat(30)),
        "walk([., .] | walk([., .] | walk([., .])))".into(),
        ".l[4000000000] = 1".into(),
        "setpath([\"l\", 9223372036854775807]; 1)".into(),
        format!("{}1", "[[[.]]] | ".repeat(30)),
    ];
    for text in texts {
        let error = run(&format!("try ({text}) catch 0"), INPUT).unwrap_err();
        assert!(error.contains("too much time or memory") || error.contains("64 levels"), "{text}: {error}");
    }
    assert!(run(".s * 1000000000", INPUT).unwrap_err().contains("cannot apply *"));
    assert!(run("[., ., ., .] | [., ., ., ., ., ., .]", INPUT).unwrap_err().contains("8 times"));
    let numbers = Value::List((0..20_000).map(Value::Long).collect()).to_json();
    assert!(run(". - map(-1)", &numbers).unwrap_err().contains("too much time or memory"));
    assert_eq!(run("map(. + 1) | sort | add", &numbers), Ok(Some("200010000".into())));
}

#[test]
fn the_type_of_a_result_does_not_depend_on_its_value() {
    let text = r#"[.x * 2, 500 / 100, ([.x, .x] | add), .n * 2, (.x | floor), "\(.x * 2)", .l[4 / 2], (1.25 | todate)]"#;
    for (keeps_fractions, expected) in [
        (true, r#"[5.0,5.0,5.0,14,2,"5",2,"1970-01-01T00:00:01.250Z"]"#),
        (false, r#"[5,5,5,14,2,"5",2,"1970-01-01T00:00:01Z"]"#),
    ] {
        let expression = Expression::compile(text).unwrap().keeping_fractions(keeps_fractions);
        assert_eq!(expression.run(value(INPUT)).unwrap().unwrap().to_json(), expected);
    }
}

#[test]
fn a_record_becomes_a_limited_number_of_rows() {
    let count = |text: &str, items: i64| {
        let input = Value::Struct(Value::List((0..items).map(Value::Long).collect()).into_row("l"));
        let expression = Expression::compile(text).unwrap();
        expression.run_all(input).map(|rows| rows.len()).map_err(|error| error.0)
    };
    assert_eq!(count(". as $r | .l[] | {first: $r.l[0], item: .}", 10_000), Ok(crate::OUTPUTS_MAX));
    assert!(count(".l[]", 10_001).unwrap_err().contains("more than 10000 rows"));
    assert!(count("{a: .l[], b: .l[]}", 1000).unwrap_err().contains("more than 10000 rows"));
    assert!(count(".l[] as $item | .", 1000).unwrap_err().contains("64 times"));
}

#[test]
fn every_expression_with_several_outputs_says_so() {
    for text in COMPARED.lines().flat_map(|line| line.split(";  ")) {
        let expression = Expression::compile(text).unwrap();
        let outputs = expression.run_all(value(INPUT)).unwrap_or_default();
        assert!(outputs.len() < 2 || expression.may_have_several_outputs(), "{text}");
    }
    for text in ["select(.a | IN(1, 2)) | {a, b: [.l[]]}", "del(.a, .b) | .l[] += 1", "with_entries(.)"] {
        assert!(!Expression::compile(text).unwrap().may_have_several_outputs(), "{text}");
    }
}
