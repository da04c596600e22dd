import java.time.LocalDate;
import java.util.*;
import org.apache.flink.shaded.jackson2.com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.flink.table.api.*;
import org.apache.flink.types.*;

/** Folds the changelogs that Flink SQL derives from the topics. Each retraction must match a row in every column. */
public class Flink {
  static final ObjectMapper JSON = new ObjectMapper();

  static final String TABLE = """
      CREATE TABLE `%1$s` (id INT, region STRING, note STRING, amount %2$s, ratio DOUBLE, paid BOOLEAN, big BIGINT,
        due INT, created STRING, tag STRING, data BYTES, later INT%5$s)
      WITH ('connector' = 'kafka', 'topic' = '%1$s', 'properties.bootstrap.servers' = '%3$s',
        'properties.isolation.level' = 'read_committed', 'properties.group.id' = '%1$s',
        'scan.startup.mode' = 'earliest-offset', 'scan.bounded.mode' = 'latest-offset', %4$s)""";

  public static void main(String[] args) throws Exception {
    fold("debezium_json", "STRING", "'format' = 'debezium-json'");
    fold("debezium_avro", "DECIMAL(12, 2)",
        "'format' = 'debezium-avro-confluent', 'debezium-avro-confluent.url' = '" + System.getenv("REGISTRY") + "'");
  }

  static void fold(String format, String decimal, String options) throws Exception {
    fold(format, decimal, options, false, "orders", "ledger");
    // The deletes for a truncate have only the key. With a primary key, Flink takes the old row from its state.
    fold(format, decimal, options, true, "prices");
  }

  static void fold(String format, String decimal, String options, boolean keyed, String... tables) throws Exception {
    var flink = TableEnvironment.create(EnvironmentSettings.inStreamingMode());
    flink.getConfig().set("parallelism.default", "1").set("pekko.ask.timeout", "2 min");
    flink.getConfig().set("table.exec.source.cdc-events-duplicate", String.valueOf(keyed));
    var query = new StringJoiner(" UNION ALL ");
    for (var table : tables) {
      var topic = System.getenv("PREFIX") + format + ".public." + table;
      var key = keyed ? ", PRIMARY KEY (id) NOT ENFORCED" : "";
      flink.executeSql(TABLE.formatted(topic, decimal, System.getenv("BROKERS"), options, key));
      query.add("SELECT '%1$s' AS topic, * FROM `%1$s`".formatted(topic));
    }
    var rows = new ArrayList<String>();
    try (var changes = flink.executeSql(query.toString()).collect()) {
      while (changes.hasNext()) {
        var change = changes.next();
        if (change.getKind() == RowKind.INSERT || change.getKind() == RowKind.UPDATE_AFTER) {
          rows.add(line(change));
        } else if (!rows.remove(line(change))) {
          throw new IllegalStateException("retraction of an unknown row: " + change);
        }
      }
    }
    rows.forEach(System.out::println);
  }

  static String line(Row row) throws Exception {
    var columns = new TreeMap<String, Object>();
    row.getFieldNames(true).forEach(name -> columns.put(name, row.getField(name)));
    columns.computeIfPresent("due", (name, days) -> LocalDate.ofEpochDay((int) days).toString());
    return columns.remove("topic") + " " + JSON.writeValueAsString(columns);
  }
}
