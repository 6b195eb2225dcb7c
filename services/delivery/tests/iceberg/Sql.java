// Runs each line of its input in Spark, and prints the sorted rows on one line. Arguments: Spark's settings as KEY=VALUE.
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.stream.Collectors;
import org.apache.spark.sql.SparkSession;

public class Sql {
  public static void main(String[] args) throws Exception {
    var builder = SparkSession.builder().master("local[1]");
    for (var setting : args) builder.config(setting.split("=", 2)[0], setting.split("=", 2)[1]);
    var spark = builder.getOrCreate();
    var input = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = input.readLine()) != null; ) {
      try {
        var rows = spark.sql(line).collectAsList().stream().map(row -> row.mkString("="));
        System.out.println(rows.sorted().collect(Collectors.joining(" ")));
      } catch (Exception error) {
        System.out.println("error: " + error.toString().replace('\n', ' '));
      }
    }
    System.exit(0);
  }
}
