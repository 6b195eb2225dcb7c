// A Spark job that counts the clicks of each product, and exits at the end of the topic. Arguments: BOOTSTRAP REGISTRY JDBC-URL.
import static org.apache.spark.sql.avro.functions.from_avro;
import static org.apache.spark.sql.functions.expr;

import java.net.URI;
import java.sql.DriverManager;
import org.apache.spark.sql.*;
import org.apache.spark.sql.streaming.Trigger;

public class CountClicks {
    // A repeated batch changes no row.
    static final String UPDATE = """
        UPDATE demand SET clicks = counted, version = version + 1
        FROM (VALUES (?, ?)) AS batch (id, counted) WHERE product = id AND clicks < counted""";

    public static void main(String[] args) throws Exception {
        var url = URI.create(args[1] + "/subjects/clicks-value/versions/latest/schema").toURL();
        var schema = new String(url.openStream().readAllBytes());
        SparkSession.builder().getOrCreate().readStream().format("kafka")
            .option("kafka.bootstrap.servers", args[0])
            .option("subscribe", "clicks")
            .option("startingOffsets", "earliest")
            .option("maxOffsetsPerTrigger", 500)
            .load()
            .where("value IS NOT NULL")
            // The first five bytes identify the schema.
            .select(from_avro(expr("substring(value, 6)"), schema).as("click"))
            .groupBy("click.product").count()
            .writeStream().queryName("demand").outputMode("update").trigger(Trigger.AvailableNow())
            .foreachBatch((Dataset<Row> batch, Long number) -> {
                try (var database = DriverManager.getConnection(args[2]); var update = database.prepareStatement(UPDATE)) {
                    for (Row row : batch.collectAsList()) {
                        update.setInt(1, row.getInt(0));
                        update.setLong(2, row.getLong(1));
                        update.addBatch();
                    }
                    update.executeBatch();
                }
            })
            .start().awaitTermination();
    }
}
