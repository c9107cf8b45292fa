// Follows a topic until it is killed: `FollowProgram PROTOCOL PORT TOPIC GROUP`. An empty GROUP reads without one.
// Prints `read: PARTITION OFFSET VALUE` for each committed record.
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

public final class FollowProgram {
  private FollowProgram() {}

  public static void main(String[] args) {
    String topic = args[2];
    String group = args[3];
    Map<String, Object> config = new HashMap<>(Map.of("group.protocol", args[0], "bootstrap.servers", "127.0.0.1:" + args[1],
        "isolation.level", "read_committed", "auto.offset.reset", "earliest", "auto.commit.interval.ms", 200));
    if (!group.isEmpty()) config.put("group.id", group);
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      if (group.isEmpty())
        consumer.assign(consumer.partitionsFor(topic).stream().map(each -> new TopicPartition(topic, each.partition())).toList());
      else consumer.subscribe(List.of(topic));
      while (true)
        for (var record : consumer.poll(Duration.ofMillis(200)))
          Report.printLine("read: " + record.partition() + " " + record.offset() + " " + record.value());
    }
  }
}
