//! Seeded changes of the tables in `tables.sql`.

use tests::random::Random;

pub(super) const TABLES: [&str; 4] = ["customers", "orders", "documents", "types"];

/// Debezium's snapshot has wrong values for dates before Christ, so it does not get the fourth sample.
pub(super) const FIRST_ROWS: &str = "
    CALL workload.put_types(101, 1); CALL workload.put_types(102, 2); CALL workload.put_types(103, 3);
    CALL workload.put_document(1);
    INSERT INTO customers VALUES (1, 'first', 1, 1, NULL);
    INSERT INTO orders VALUES (1, 'eu', 1, 1.25);";

/// Each round starts with one of these.
const EVENTS: [&str; 6] = [
    "SELECT format('CALL workload.put_types(%s, %s)', 200 + n, n) FROM generate_series(1, 5) AS n \\gexec",
    "TRUNCATE customers, documents CASCADE;",
    "ALTER TABLE customers ADD COLUMN seen timestamptz, ALTER name TYPE text;
     UPDATE customers SET seen = '2024-01-02 10:00+00', name = repeat(name, 9) WHERE id % 2 = 0;",
    "ALTER TABLE customers ALTER visits TYPE bigint; INSERT INTO customers (id, visits) VALUES (-1, 5000000000);",
    "ALTER TABLE orders ALTER price TYPE numeric(12, 4); INSERT INTO orders VALUES (-1, 'eu', -1, 1.2345);",
    "ALTER TABLE customers ALTER code TYPE text; INSERT INTO customers (id, code) VALUES (-2, 'x1');",
];
pub(super) const ROUNDS: usize = EVENTS.len();

pub(super) fn round(random: &mut Random, round: usize, steps: usize) -> String {
    let mut statements = vec![EVENTS[round].to_owned()];
    statements.extend((0..steps).map(|step| change(random, 1000 + round * steps + step)));
    statements.join("\n")
}

/// `unique` is no key yet.
fn change(random: &mut Random, unique: usize) -> String {
    let id = random.below(20);
    let region = random.word("eu us");
    let any =
        |table| format!("(SELECT id FROM {table} WHERE id >= 0 ORDER BY md5((id + {unique})::text) LIMIT 1)");
    match random.below(20) {
        0..4 => format!(
            "INSERT INTO customers VALUES ({id}, 'n{unique}', 0, {unique})
             ON CONFLICT (id) DO UPDATE SET visits = {unique}, tier = NULL;"
        ),
        4..8 => format!(
            "INSERT INTO orders VALUES ({id}, '{region}', {}, {unique} / 7.0)
             ON CONFLICT (region, id) DO UPDATE SET customer = excluded.customer, price = excluded.price;",
            any("customers")
        ),
        8 => format!("DELETE FROM customers WHERE id = {};", any("customers")),
        9 => format!("UPDATE customers SET id = {unique} WHERE id = {};", any("customers")),
        10 => format!("UPDATE orders SET id = {unique} WHERE id = {};", any("orders")),
        11..13 => format!("CALL workload.put_document({id});"),
        13..15 => format!("UPDATE documents SET views = {unique} WHERE id = {};", any("documents")),
        15 => format!("UPDATE documents SET id = {unique} WHERE id = {};", any("documents")),
        16 => format!("DELETE FROM documents WHERE id = {};", any("documents")),
        17 => format!("DELETE FROM types WHERE id = {id};"),
        _ => format!("CALL workload.put_types({id}, {});", 1 + random.below(6)),
    }
}
