-- One malformed reading would stop all alerts. Flink skips it, and drops a reading without a time as late.
CREATE TABLE readings (
  truck STRING,
  millis BIGINT,
  celsius DOUBLE,
  measured AS TO_TIMESTAMP_LTZ(COALESCE(millis, 0), 3),
  WATERMARK FOR measured AS measured - INTERVAL '2' SECOND
) WITH (
  'connector' = 'kafka', 'properties.bootstrap.servers' = '$WEIR_BOOTSTRAP', 'topic' = 'readings', 'format' = 'json',
  'properties.group.id' = 'flink', 'scan.startup.mode' = 'earliest-offset', 'json.ignore-parse-errors' = 'true'
);

CREATE TABLE deviations (truck STRING, since BIGINT) WITH (
  'connector' = 'kafka', 'properties.bootstrap.servers' = '$WEIR_BOOTSTRAP', 'topic' = 'deviations', 'format' = 'json'
);

-- A match starts with a normal reading, so a long deviation gives only one row, after its first ten seconds.
INSERT INTO deviations
SELECT truck, since FROM readings MATCH_RECOGNIZE (
  PARTITION BY truck ORDER BY measured
  MEASURES FIRST(deviating.millis) AS since
  AFTER MATCH SKIP PAST LAST ROW
  PATTERN (normal deviating+? lasting)
  DEFINE
    normal AS normal.celsius BETWEEN 2 AND 8,
    deviating AS deviating.celsius NOT BETWEEN 2 AND 8,
    lasting AS lasting.celsius NOT BETWEEN 2 AND 8 AND lasting.millis - FIRST(deviating.millis) >= 10000
);
