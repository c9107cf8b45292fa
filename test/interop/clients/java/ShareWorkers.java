import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;

/**
 * Two share consumers that take turns, so that each holds its records while the other polls. Prints the worker and the
 * size of each poll that has records. Arguments: port, queue, topic, number of jobs, and optionally max.poll.records.
 */
public class ShareWorkers {
  public static void main(String[] args) {
    Map<String, Object> config = new HashMap<>(Map.of(
        "bootstrap.servers", "127.0.0.1:" + args[0],
        "group.id", args[1],
        "key.deserializer", "org.apache.kafka.common.serialization.StringDeserializer",
        "value.deserializer", "org.apache.kafka.common.serialization.StringDeserializer"));
    if (args.length > 4) config.put("max.poll.records", args[4]);
    try (var first = new KafkaShareConsumer<String, String>(config);
        var second = new KafkaShareConsumer<String, String>(config)) {
      var workers = List.of(first, second);
      for (var worker : workers) worker.subscribe(List.of(args[2]));
      for (int turn = 0, left = Integer.parseInt(args[3]); left > 0; turn++) {
        int count = workers.get(turn % 2).poll(Duration.ofMillis(200)).count();
        // A worker's first turn lasts until it has joined.
        while (turn < 2 && count == 0) count = workers.get(turn).poll(Duration.ofMillis(200)).count();
        if (count > 0) System.out.println(turn % 2 + " " + count);
        left -= count;
      }
    }
  }
}
