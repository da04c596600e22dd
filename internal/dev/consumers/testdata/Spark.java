import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.streaming.Trigger;

/** Reads the JSON topics with Structured Streaming in several micro-batches, and folds them with SQL. */
public class Spark {
  static final String ENVELOPE = """
      op STRING, after STRUCT<id INT, region STRING, note STRING, amount STRING, ratio DOUBLE, paid BOOLEAN,
        big BIGINT, due DATE, created TIMESTAMP, tag STRING, data BINARY, later INT>""";

  static final String FOLD = """
      SELECT topic, to_json(change.after, map('timestampFormat', 'yyyy-MM-dd HH:mm:ss.SSSSSSXXX')) FROM (
        SELECT *, max(offset) OVER (PARTITION BY topic, partition, key) AS newest,
          max(if(change.op = 't', offset, -1)) OVER (PARTITION BY topic, partition) AS truncated
        FROM changes)
      WHERE change.op IN ('r', 'c', 'u') AND offset > truncated AND (offset = newest OR topic LIKE '%ledger')""";

  public static void main(String[] args) throws Exception {
    var spark = SparkSession.builder().master("local[2]").config("spark.ui.enabled", false)
        .config("spark.driver.host", "127.0.0.1").config("spark.log.level", "WARN")
        .config("spark.sql.shuffle.partitions", 1).getOrCreate();
    spark.readStream().format("kafka")
        .option("kafka.bootstrap.servers", System.getenv("BROKERS"))
        .option("kafka.isolation.level", "read_committed")
        .option("subscribePattern", System.getenv("PREFIX") + "json\\.public\\..*")
        .option("startingOffsets", "earliest").option("maxOffsetsPerTrigger", 1000).load()
        .selectExpr("topic", "partition", "offset", "key",
            "from_json(string(value), '" + ENVELOPE + "', map('mode', 'FAILFAST')) AS change")
        .writeStream().format("memory").queryName("changes").trigger(Trigger.AvailableNow()).start()
        .awaitTermination();
    spark.sql(FOLD).collectAsList().forEach(row -> System.out.println(row.mkString(" ")));
    spark.stop();
  }
}
