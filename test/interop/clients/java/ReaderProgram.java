// Reads a topic from its start to its end: `ReaderProgram PORT TOPIC ISOLATION`, ISOLATION being the consumer's
// isolation.level. Prints each record.
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

public final class ReaderProgram {
  private ReaderProgram() {}

  public static void main(String[] args) {
    Map<String, Object> config = Map.of("bootstrap.servers", "127.0.0.1:" + args[0], "isolation.level", args[2]);
    try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
      List<TopicPartition> partitions = consumer.partitionsFor(args[1]).stream()
          .map(partition -> new TopicPartition(partition.topic(), partition.partition())).toList();
      consumer.assign(partitions);
      consumer.seekToBeginning(partitions);
      Map<TopicPartition, Long> ends = consumer.endOffsets(partitions);
      while (partitions.stream().anyMatch(partition -> consumer.position(partition) < ends.get(partition)))
        consumer.poll(Duration.ofMillis(200)).forEach(Report::record);
    }
    Report.reportStep("all");
  }
}
