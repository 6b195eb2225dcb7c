//! Measures MB of JSON per second on one thread. It needs an optimized build and an idle core.
#![allow(clippy::disallowed_methods, clippy::print_stdout)]

use std::time::Instant;

use super::{Growing, row, value};
use crate::{Compression, Expression, write_row};

/// Twelve fields in about 286 bytes.
fn record(at: u64) -> String {
    let random = at.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let (country, event) = (["DE", "US", "JP"][random as usize % 3], ["view", "click"][at as usize % 2]);
    format!(
        concat!(
            r#"{{"id":{},"time_ms":{},"user":"user-{}","session":"{:016x}","event":"{}","country":"{}","#,
            r#""url":"https://shop.example/products/{}","agent":"Mozilla/5.0 (X11; Linux x86_64) Firefox/{}.0","#,
            r#""price":{}.{:02},"quantity":{},"is_member":{},"campaign":"spring-{}"}}"#
        ),
        at,
        1_799_073_000_000 + at * 3,
        random % 100_000,
        random,
        event,
        country,
        random % 5003,
        120 + random % 7,
        random % 499,
        random % 97,
        random % 9,
        random % 11 < 3,
        random % 23
    )
}

#[test]
#[ignore = "a benchmark"]
fn bench_json_to_parquet_lines_and_jq() {
    let records: Vec<String> = (0..250_000).map(record).collect();
    let bytes: usize = records.iter().map(String::len).sum();
    let measure = |name: &str, work: &dyn Fn() -> usize| {
        let start = Instant::now();
        let output = work();
        println!(
            "{name}: {:.0} MB/s, {output} bytes of output",
            bytes as f64 / 1e6 / start.elapsed().as_secs_f64()
        );
    };
    println!("{} bytes in a record", bytes / records.len());
    for compression in [Compression::Zstd, Compression::Snappy] {
        measure(&format!("parse and write Parquet with {compression:?}"), &|| {
            let mut writer = Growing::new(compression);
            records.iter().for_each(|text| writer.push(row(text)));
            writer.1.finish().unwrap().bytes.len()
        });
    }
    measure("parse and write JSON", &|| {
        let mut out = Vec::new();
        records.iter().for_each(|text| write_row(&row(text), &mut out));
        out.len()
    });
    let expression =
        Expression::compile(r#"select(.country != "JP") | {id, user, total: (.price * .quantity)}"#).unwrap();
    measure("parse, run jq and write JSON", &|| {
        let mut out = Vec::new();
        records
            .iter()
            .filter_map(|text| expression.run(value(text)).unwrap())
            .for_each(|row| row.write_json(&mut out));
        out.len()
    });
}
