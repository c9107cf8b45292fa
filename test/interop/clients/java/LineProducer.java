import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Sends each line of stdin with the default retries. Arguments: PORT KEY. */
public class LineProducer {
  public static void main(String[] args) {
    Map<String, Object> settings = Map.of("bootstrap.servers", "127.0.0.1:" + args[0]);
    try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
      new BufferedReader(new InputStreamReader(System.in))
          .lines()
          .forEach(line -> producer.send(new ProducerRecord<>("plant", args[1], line)));
    }
  }
}
