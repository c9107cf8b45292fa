import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;

/** A share consumer that rejects "bad", releases "retry" once, renews "slow" once and accepts the rest. */
public class ShareProgram {
  public static void main(String[] args) {
    Map<String, Object> config = Map.of(
        "bootstrap.servers", "127.0.0.1:" + args[0],
        "group.id", args[1],
        "share.acknowledgement.mode", "explicit",
        "key.deserializer", "org.apache.kafka.common.serialization.StringDeserializer",
        "value.deserializer", "org.apache.kafka.common.serialization.StringDeserializer");
    try (var consumer = new KafkaShareConsumer<String, String>(config)) {
      consumer.subscribe(List.of(args[1]));
      boolean hasRenewed = false;
      for (int left = Integer.parseInt(args[2]); left > 0; ) {
        for (var record : consumer.poll(Duration.ofMillis(200))) {
          int count = record.deliveryCount().orElseThrow();
          if (record.value().equals("slow") && !hasRenewed) {
            hasRenewed = true;
            consumer.acknowledge(record, AcknowledgeType.RENEW);
          } else if (record.value().equals("retry") && count == 1) {
            consumer.acknowledge(record, AcknowledgeType.RELEASE);
          } else {
            consumer.acknowledge(record, record.value().equals("bad") ? AcknowledgeType.REJECT : AcknowledgeType.ACCEPT);
            System.out.println(record.value() + " " + count);
            left--;
          }
        }
        for (var error : consumer.commitSync().values()) if (error.isPresent()) throw error.get();
      }
    }
  }
}
