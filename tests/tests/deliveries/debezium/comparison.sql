-- Compares a copy with its source, by the mapping of types in docs/reference/destinations.md.

-- A value of the source or of a copy, as the source's type prints it, without what Debezium drops.
CREATE FUNCTION workload.normal(value text, type text) RETURNS text STRICT LANGUAGE plpgsql AS $$
DECLARE
  item text := CASE type WHEN 'bytea[]' THEN 'decode(it, ''base64'')' ELSE 'it' END;
BEGIN
  EXECUTE format('SELECT (%s)::text', CASE
    WHEN type LIKE '%[]' AND value LIKE '[%' THEN
      format('ARRAY(SELECT %s FROM json_array_elements_text($1::json) AS it)::%s', item, type)
    WHEN type = 'hstore' AND value LIKE '{%' THEN
      'SELECT coalesce(hstore(array_agg(key), array_agg(value)), '''') FROM json_each_text($1::json)'
    WHEN type = 'point' AND value LIKE '{%' THEN 'point(($1::json ->> ''x'')::float8, ($1::json ->> ''y'')::float8)'
    WHEN type = 'bit(1)' THEN '$1::boolean'
    WHEN type LIKE 'bit varying%' THEN 'ltrim($1, ''0'')'
    WHEN type = 'time with time zone' THEN '$1::timetz AT TIME ZONE ''UTC'''
    WHEN type = 'interval' THEN 'extract(epoch FROM $1::interval) + extract(month FROM $1::interval) * 37800'
    ELSE '$1::' || type
  END) INTO value USING value;
  RETURN value;
END $$;

-- An array with an object of texts for each row.
CREATE FUNCTION workload.dump(name text, OUT result json) LANGUAGE plpgsql AS $$ BEGIN
  IF to_regclass(name) IS NOT NULL THEN
    EXECUTE format('SELECT json_agg(hstore(it)) FROM %s AS it', name) INTO result;
  END IF;
END $$;

CREATE FUNCTION workload.cells(name text, dump json) RETURNS SETOF text LANGUAGE sql AS $$
  SELECT concat_ws(' ', name, it ->> 'region', it ->> 'id', attname,
    quote_nullable(workload.normal(it ->> attname, format_type(atttypid, atttypmod))))
  FROM json_array_elements(dump) AS it, pg_attribute WHERE attrelid = name::regclass AND attnum > 0
$$;

CREATE FUNCTION workload.differences(name text, dump json) RETURNS SETOF text LANGUAGE sql AS $$
  WITH source (cell) AS (SELECT workload.cells(name, workload.dump(name))),
    target (cell) AS (SELECT workload.cells(name, dump))
  SELECT left(cell, 120) || ' is missing' FROM (TABLE source EXCEPT ALL TABLE target) AS missing
  UNION ALL
  SELECT left(cell, 120) || ' is extra' FROM (TABLE target EXCEPT ALL TABLE source) AS extra
  ORDER BY 1 LIMIT 12
$$;
