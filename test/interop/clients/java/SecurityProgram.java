// Logs in with the Java client. See kafka-security.ts for the arguments and the output.
import java.io.IOException;
import java.net.URI;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import javax.security.auth.callback.Callback;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerTokenCallback;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class SecurityProgram {
  public static void main(String[] args) throws Exception {
    for (String argument : List.of(args).subList(1, args.length)) {
      String[] fields = argument.split("\t");
      Map<String, Object> config = new HashMap<>(credentials(fields[1], fields[2]));
      config.put("bootstrap.servers", fields[0]);
      config.put("security.protocol", config.containsKey("sasl.mechanism") ? "SASL_SSL" : "SSL");
      config.put("ssl.truststore.type", "PEM");
      config.put("ssl.truststore.location", args[0]);
      config.put("fetch.max.wait.ms", 50);
      try {
        System.out.println(attempt(config, fields[3], fields[2].endsWith("/short")));
      } catch (ExecutionException error) {
        System.out.println(error.getCause());
      }
    }
  }

  static Map<String, Object> credentials(String mechanism, String secret) {
    if (mechanism.equals("none")) return Map.of();
    if (mechanism.equals("mTLS")) return Map.of("ssl.keystore.type", "PEM", "ssl.keystore.location", secret);
    String jaas = "org.apache.kafka.common.security.%sLoginModule required username=alice password=\"%s\";";
    if (mechanism.equals("OAUTHBEARER")) {
      return Map.of(
          "sasl.mechanism", mechanism,
          "sasl.jaas.config", jaas.formatted("oauthbearer.OAuthBearer", secret),
          "sasl.login.callback.handler.class", TokenSource.class,
          "sasl.client.callback.handler.class", TokenSource.class);
    }
    String module = mechanism.equals("PLAIN") ? "plain.Plain" : "scram.Scram";
    return Map.of("sasl.mechanism", mechanism, "sasl.jaas.config", jaas.formatted(module, secret));
  }

  static String attempt(Map<String, Object> config, String topic, boolean awaitsRenewal) throws Exception {
    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
      do {
        producer.send(new ProducerRecord<>(topic, "ok")).get();
      } while (awaitsRenewal && !hasReauthenticated(producer));
    }
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      var partition = new TopicPartition(topic, 0);
      consumer.assign(List.of(partition));
      consumer.seek(partition, 0);
      return consumer.poll(Duration.ofSeconds(30)).iterator().next().value();
    }
  }

  static boolean hasReauthenticated(KafkaProducer<?, ?> producer) {
    return producer.metrics().values().stream()
        .filter(metric -> metric.metricName().name().equals("successful-reauthentication-total"))
        .anyMatch(metric -> (double) metric.metricValue() > 0);
  }

  record Token(String value, Set<String> scope, long lifetimeMs, String principalName, Long startTimeMs)
      implements OAuthBearerToken {}

  /** Fetches a new token for every exchange. */
  public static class TokenSource implements AuthenticateCallbackHandler {
    private URI endpoint;

    @Override
    public void configure(Map<String, ?> config, String mechanism, List<AppConfigurationEntry> entries) {
      endpoint = URI.create((String) entries.get(0).getOptions().get("password"));
    }

    @Override
    public void handle(Callback[] callbacks) throws IOException {
      if (!(callbacks[0] instanceof OAuthBearerTokenCallback callback)) return;
      long now = System.currentTimeMillis();
      try (var body = endpoint.toURL().openStream()) {
        callback.token(new Token(new String(body.readAllBytes()), Set.of(), now + 3_600_000, "alice", now));
      }
    }

    @Override
    public void close() {}
  }
}
