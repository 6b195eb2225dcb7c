-- Stands in for Debezium without schemas, in the short form of the test. The arguments are the columns of the key.
CREATE TABLE workload.events (lsn serial, name text, key jsonb, op text, after jsonb);

CREATE FUNCTION workload.capture() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
  old_key jsonb := (SELECT jsonb_object_agg(key, value) FROM jsonb_each(to_jsonb(OLD)) WHERE key = ANY (TG_ARGV));
  new_key jsonb := (SELECT jsonb_object_agg(key, value) FROM jsonb_each(to_jsonb(NEW)) WHERE key = ANY (TG_ARGV));
BEGIN
  IF TG_OP = 'TRUNCATE' THEN
    INSERT INTO workload.events VALUES (DEFAULT, TG_TABLE_NAME, '{}', 't');
  ELSIF TG_OP = 'DELETE' OR old_key <> new_key THEN
    INSERT INTO workload.events VALUES (DEFAULT, TG_TABLE_NAME, old_key, 'd');
  END IF;
  IF new_key IS NOT NULL THEN
    INSERT INTO workload.events VALUES (DEFAULT, TG_TABLE_NAME, new_key, 'u', to_jsonb(NEW));
  END IF;
  RETURN NULL;
END $$;

CREATE TRIGGER changes AFTER INSERT OR UPDATE OR DELETE ON customers FOR EACH ROW EXECUTE FUNCTION workload.capture('id');
CREATE TRIGGER changes AFTER INSERT OR UPDATE OR DELETE ON orders FOR EACH ROW EXECUTE FUNCTION workload.capture('id', 'region');
CREATE TRIGGER truncates AFTER TRUNCATE ON customers EXECUTE FUNCTION workload.capture();
CREATE TRIGGER truncates AFTER TRUNCATE ON orders EXECUTE FUNCTION workload.capture();
