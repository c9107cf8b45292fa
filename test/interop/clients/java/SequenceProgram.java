// `SequenceProgram BOOTSTRAP TOPIC PARTITIONS INTERVAL_MS`: an idempotent producer and one consumer per group protocol.
// test/cluster/rounds/sequence-history.ts describes the output.
import java.io.IOException;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public final class SequenceProgram {
  private static final Duration CALL_TIMEOUT = Duration.ofSeconds(5);
  private static volatile boolean isStopping;

  private SequenceProgram() {}

  public static void main(String[] args) throws IOException {
    Thread.setDefaultUncaughtExceptionHandler((thread, problem) -> {
      problem.printStackTrace();
      Report.printLine("failed " + problem);
    });
    Map<String, Object> config = Map.of("bootstrap.servers", args[0], "request.timeout.ms", 2000,
        "reconnect.backoff.max.ms", 250, "retry.backoff.max.ms", 250, "enable.metrics.push", false);
    for (String protocol : List.of("classic", "consumer"))
      new Thread(() -> consume(new HashMap<>(config), args[1], protocol)).start();
    new Thread(() -> produce(new HashMap<>(config), args[1], Integer.parseInt(args[2]), Long.parseLong(args[3]))).start();
    System.in.readAllBytes();
    isStopping = true;
  }

  private static void produce(Map<String, Object> config, String topic, int partitions, long intervalMs) {
    config.putAll(Map.of("enable.idempotence", true, "delivery.timeout.ms", Integer.MAX_VALUE));
    int count = 0;
    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
      for (; !isStopping; count++) {
        String value = Integer.toString(count);
        producer.send(new ProducerRecord<>(topic, count % partitions, null, value), (result, problem) ->
            Report.printLine(problem != null
                ? "failed " + problem
                : "acked producer " + result.partition() + " " + result.offset() + " " + value));
        LockSupport.parkNanos(intervalMs * 1_000_000);
      }
    }
    Report.printLine("sent " + count);
  }

  private static void consume(Map<String, Object> config, String topic, String protocol) {
    config.putAll(Map.of("group.id", topic + "-" + protocol, "group.protocol", protocol,
        "auto.offset.reset", "earliest", "enable.auto.commit", false));
    if (protocol.equals("classic")) config.putAll(Map.of("session.timeout.ms", 10_000, "heartbeat.interval.ms", 1000));
    Map<TopicPartition, OffsetAndMetadata> uncommitted = new HashMap<>();
    Map<TopicPartition, OffsetAndMetadata> positions = new HashMap<>();
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of(topic));
      for (;; LockSupport.parkNanos(200_000_000)) {
        var records = poll(consumer, positions);
        for (var record : records)
          Report.printLine("read " + protocol + " " + record.partition() + " " + record.offset() + " " + record.value());
        uncommitted.putAll(records.nextOffsets());
        if (uncommitted.isEmpty()) continue;
        try {
          printOffsets("fetched " + protocol, consumer.committed(uncommitted.keySet(), CALL_TIMEOUT));
          // After a failed commit, a rebalance can move the position below the pending offsets.
          uncommitted.keySet().retainAll(consumer.assignment());
          uncommitted.entrySet().removeIf(entry -> consumer.position(entry.getKey(), CALL_TIMEOUT) < entry.getValue().offset());
          consumer.commitSync(Map.copyOf(uncommitted), CALL_TIMEOUT);
          printOffsets("committed " + protocol, uncommitted);
          uncommitted.clear();
        } catch (RetriableException | CommitFailedException | RebalanceInProgressException problem) {
          System.err.println("commit postponed: " + problem);
        }
      }
    }
  }

  /**
   * The KIP-848 consumer has a race of its own: its background thread can invalidate a position for a leader change while
   * poll() advances it. poll() then throws, and drops what it has collected, so return to the last delivered positions.
   */
  private static ConsumerRecords<String, String> poll(
      KafkaConsumer<String, String> consumer, Map<TopicPartition, OffsetAndMetadata> positions) {
    try {
      var records = consumer.poll(Duration.ofMillis(200));
      positions.putAll(records.nextOffsets());
      return records;
    } catch (IllegalStateException problem) {
      if (!"Cannot set a new position without a valid current position".equals(problem.getMessage())) throw problem;
      System.err.println("poll rewound: " + problem);
      for (var partition : consumer.assignment())
        consumer.seek(partition, positions.getOrDefault(partition, new OffsetAndMetadata(0)));
      return ConsumerRecords.empty();
    }
  }

  private static void printOffsets(String label, Map<TopicPartition, OffsetAndMetadata> offsets) {
    offsets.forEach((partition, offset) ->
        Report.printLine(label + " " + partition.partition() + " " + (offset == null ? 0 : offset.offset())));
  }
}
