-- The tables of the source. The table `types` has a column for each row of `workload.samples`.
CREATE EXTENSION hstore;
CREATE EXTENSION citext;
CREATE EXTENSION ltree;
CREATE TYPE mood AS ENUM ('sad', 'happy');
CREATE DOMAIN amount AS numeric(8, 3);

CREATE SCHEMA workload;
CREATE TABLE workload.samples (name text, type text, texts text[]);
INSERT INTO workload.samples VALUES
  ('bool', 'boolean', '{t,f}'),
  ('int2', 'smallint', '{1,-32768}'),
  ('int4', 'integer', '{1,2147483647}'),
  ('int8', 'bigint', '{1,-9223372036854775808}'),
  ('oid', 'oid', '{1,4294967295}'),
  ('float4', 'real', '{0.1,NaN,-Infinity,3.4028235e38,2e-44}'),
  ('float8', 'double precision', '{5,NaN,Infinity,0.30000000000000004,2e23}'),
  ('decimal', 'numeric(10,2)', '{12.34,-99999999.99,0}'),
  ('large', 'numeric(60,10)', '{1.5,-12345678901234567890123456789012345678901234567890.0123456789}'),
  ('rounded', 'numeric(5,-2)', '{1200,-9999900,0}'),
  ('numeric', 'numeric', '{5,0.33333333333333333333,-1e50,1e-120}'),
  ('money', 'money', '{12.34,-1234567.89}'),
  ('domain', 'amount', '{1.5}'),
  ('char', 'char(5)', '{ab,abcde}'),
  ('varchar', 'varchar(20)', '{01234,""}'),
  ('text', 'text', ARRAY['é😀', E'a\t"b"\n\\N''', 'null']),
  ('citext', 'citext', '{Ab}'),
  ('bytea', 'bytea', ARRAY['\x00ff10', '\x']),
  ('bit1', 'bit(1)', '{1,0}'),
  ('bit', 'bit(10)', '{1000000011,0000000001,0000000000}'),
  ('varbit', 'varbit(20)', '{101,100000000,0011}'),
  ('bits', 'varbit', '{101,0}'),
  ('date', 'date', '{2024-02-29,infinity,-infinity,"0044-03-15 BC",12345-01-01}'),
  ('time3', 'time(3)', '{10:00:00.123,00:00:00}'),
  ('time', 'time', '{23:59:59.999999,00:00:00.000001}'),
  ('timetz', 'timetz', '{10:00:00.000001+02,23:00:00+00}'),
  ('timestamp3', 'timestamp(3)', '{"1969-12-31 23:59:59.999",infinity,-infinity}'),
  ('timestamp', 'timestamp',
    '{"2024-01-02 10:00:00.000001",infinity,-infinity,"0044-03-15 12:00 BC","9999-12-31 23:59:59.999999"}'),
  ('timestamptz', 'timestamptz',
    '{"2024-01-02 10:00:00.5+09",infinity,-infinity,"0044-03-15 12:00+00 BC","12345-01-01 00:00+00"}'),
  ('interval', 'interval', '{"3 days 04:05:06.789",-00:00:01.5,0,"1 year 2 months"}'),
  ('uuid', 'uuid', '{f79c3e09-677c-4bbd-a479-3f349cb785e7}'),
  ('json', 'json', ARRAY['{"b": [1, 2.50], "a": null}', '"123"', 'null', '{"a": 1, "a": 2}']),
  ('jsonb', 'jsonb', ARRAY['{"a": {"b": 1e30}}', '"text"', 'null', '[]']),
  ('xml', 'xml', '{<a>b</a>}'),
  ('enum', 'mood', '{sad,happy}'),
  ('point', 'point', '{"(1.5,-2)"}'),
  ('hstore', 'hstore', ARRAY['a=>1, "b c"=>NULL', '']),
  ('ltree', 'ltree', '{a.b.c}'),
  ('tsvector', 'tsvector', '{"a:1 cat:2"}'),
  ('inet', 'inet', '{127.0.0.1,::1/64}'),
  ('cidr', 'cidr', '{127.0.0.0/8}'),
  ('macaddr', 'macaddr', '{08:00:2b:01:02:03}'),
  ('macaddr8', 'macaddr8', '{08:00:2b:01:02:03:04:05}'),
  ('int4range', 'int4range', '{"[1,5)",empty}'),
  ('int8range', 'int8range', '{"[1,)"}'),
  ('numrange', 'numrange', '{"(1.5,2.5]"}'),
  ('daterange', 'daterange', '{"[2024-01-01,2024-02-01)"}'),
  ('tsrange', 'tsrange', '{"[2024-01-01 10:00,infinity)"}'),
  ('tstzrange', 'tstzrange', '{"[2024-01-01 10:00+02,)"}'),
  ('bools', 'boolean[]', '{"{t,f}"}'),
  ('ints', 'integer[]', '{"{}","{1,NULL,3}"}'),
  ('longs', 'bigint[]', '{"{9007199254740993}"}'),
  ('doubles', 'double precision[]', '{"{1.5,NaN}"}'),
  ('decimals', 'numeric(10,2)[]', '{"{1.5,-2}"}'),
  ('numerics', 'numeric[]', '{"{1.5,0.333}"}'),
  ('texts', 'text[]', ARRAY['{a,"b,\"c",NULL,"NULL"}']),
  ('byteas', 'bytea[]', ARRAY['{"\\x00ff"}']),
  ('dates', 'date[]', '{"{2024-02-29}"}'),
  ('times', 'time[]', '{"{10:00:00}"}'),
  ('timestamps', 'timestamp[]', '{"{2024-01-02T10:00:00.000001}"}'),
  ('instants', 'timestamptz[]', '{"{2024-01-02T10:00:00+02}"}'),
  ('uuids', 'uuid[]', '{"{f79c3e09-677c-4bbd-a479-3f349cb785e7}"}'),
  ('jsons', 'jsonb[]', ARRAY['{"{\"a\": 1}",2}']),
  ('enums', 'mood[]', '{"{sad,happy}"}'),
  ('inets', 'inet[]', '{"{127.0.0.1}"}');

SELECT format('CREATE TABLE types (id int PRIMARY KEY, %s)', string_agg(format('c_%s %s', name, type), ', '))
FROM workload.samples \gexec

CREATE TABLE customers (id int PRIMARY KEY, name varchar(20), visits int, code int, tier text DEFAULT 'basic');
CREATE TABLE orders (
  id int,
  region text,
  customer int REFERENCES customers ON UPDATE CASCADE ON DELETE CASCADE,
  price numeric(10, 2),
  PRIMARY KEY (region, id)
);
-- PostgreSQL stores large values outside of the row, and Debezium sends placeholders for them.
CREATE TABLE documents (
  id int PRIMARY KEY, views int, body text, image bytea, tree jsonb, words text[], numbers int[], ids uuid[], tags hstore
);

-- Each column gets its sample with this number, or null if it has fewer.
CREATE PROCEDURE workload.put_types(id int, sample int) LANGUAGE plpgsql AS $$ BEGIN
  EXECUTE (
    SELECT format('INSERT INTO types (id, %2$s) VALUES (%1$s, %3$s) ON CONFLICT (id) DO UPDATE SET (%2$s) = (%3$s)',
      id, string_agg('c_' || name, ', '), string_agg(quote_nullable(texts[sample]), ', '))
    FROM workload.samples);
END $$;

CREATE PROCEDURE workload.put_document(id int) LANGUAGE sql AS $$
  INSERT INTO documents
  SELECT id, 0, string_agg(word, ''), decode(string_agg(word, ''), 'hex'), jsonb_agg(word), array_agg(word),
    array_agg(hashtext(word)) || array_agg(hashtext(word || 'a')) || array_agg(hashtext(word || 'b')),
    array_agg(word::uuid), hstore('k', string_agg(word, ''))
  FROM (SELECT md5(random()::text) FROM generate_series(1, 200)) AS words (word)
  ON CONFLICT (id) DO UPDATE SET body = excluded.body;
$$;
