// The steps shared by the Java MQTT client programs. Prints `did: STEP` per step and `message: JSON` for the
// message produced through Kafka. mqtt-clients.ts parses the output.
import java.nio.charset.StandardCharsets;
import java.util.HexFormat;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;

final class Scenario {
  static final byte[] CORRELATION_DATA = {0, 1, (byte) 255};
  static final List<List<String>> USER_PROPERTIES =
      List.of(List.of("unit", "°C"), List.of("site", "a"), List.of("unit", "K"));

  /** Absent properties are null or empty. */
  record Message(
      String topic, byte[] payload, int qos, boolean retain,
      String contentType, String responseTopic, byte[] correlationData, List<List<String>> userProperties) {}

  /** An adapter for one client library. It adds received messages to `messages`. */
  abstract static class Client {
    final BlockingQueue<Message> messages = new LinkedBlockingQueue<>();
    boolean sessionPresent;

    abstract void subscribe(String filter, int qos) throws Exception;

    abstract void unsubscribe(String filter) throws Exception;

    /** @param responseTopic null to publish without properties */
    abstract void publish(String topic, byte[] payload, int qos, boolean retain, String responseTopic) throws Exception;

    abstract void close() throws Exception;

    /** Disconnects in a way that publishes the will. */
    abstract void triggerWill() throws Exception;
  }

  interface Opener {
    /** @param will topic of a will; null for none */
    Client open(String clientId, boolean persistent, String will) throws Exception;
  }

  private Scenario() {}

  static void run(String topic, boolean withProperties, Opener opener) throws Exception {
    Client subscriber = opener.open(topic + "-one", false, null);
    Client publisher = opener.open(topic + "-other", false, null);
    subscriber.subscribe(topic + "/qos/#", 2);
    for (int qos = 0; qos < 3; qos++) publisher.publish(topic + "/qos/" + qos, bytes("at " + qos), qos, false, null);
    for (int qos = 0; qos < 3; qos++) expectNext(subscriber, topic + "/qos/" + qos, "at " + qos, qos, false);
    subscriber.unsubscribe(topic + "/qos/#");
    reportStep("delivered at QoS 0, 1 and 2");

    Client persistentClient = opener.open(topic + "-away", true, null);
    expect(!persistentClient.sessionPresent, "no session at first");
    persistentClient.subscribe(topic + "/session", 2);
    persistentClient.close();
    for (int qos = 1; qos < 3; qos++) publisher.publish(topic + "/session", bytes("at " + qos), qos, false, null);
    persistentClient = opener.open(topic + "-away", true, null);
    expect(persistentClient.sessionPresent, "a session");
    for (int qos = 1; qos < 3; qos++) expectNext(persistentClient, topic + "/session", "at " + qos, qos, false);
    persistentClient.close();
    reportStep("resumed a session");

    publisher.publish(topic + "/retained", bytes("kept"), 1, true, null);
    subscriber.subscribe(topic + "/retained", 1);
    expectNext(subscriber, topic + "/retained", "kept", 1, true);
    publisher.publish(topic + "/retained", bytes(""), 1, true, null);
    expectNext(subscriber, topic + "/retained", "", 1, false);
    reportStep("retained and cleared");

    subscriber.subscribe(topic + "/will", 1);
    opener.open(topic + "-breaks", false, topic + "/will").triggerWill();
    expectNext(subscriber, topic + "/will", "gone", 1, false);
    reportStep("left a will");

    publisher.publish(topic + "/to-kafka", bytes("from MQTT"), 2, false, withProperties ? topic + "/answer" : null);
    reportStep("published for Kafka");

    subscriber.subscribe(topic + "/from-kafka", 1);
    reportStep("subscribed for Kafka");
    printLine("message: " + json(next(subscriber)));
    subscriber.close();
    publisher.close();
    reportStep("all");
  }

  static byte[] bytes(String text) {
    return text.getBytes(StandardCharsets.UTF_8);
  }

  private static Message next(Client client) throws InterruptedException {
    Message message = client.messages.poll(30, TimeUnit.SECONDS);
    expect(message != null, "a message within 30 s");
    return message;
  }

  private static void expectNext(Client client, String topic, String payload, int qos, boolean retain)
      throws InterruptedException {
    Message got = next(client);
    boolean passed = got.topic.equals(topic) && new String(got.payload, StandardCharsets.UTF_8).equals(payload)
        && got.qos == qos && got.retain == retain;
    expect(passed, topic + " " + payload + " " + qos + " " + retain + ", but " + json(got) + got.qos + got.retain);
  }

  private static void expect(boolean passed, String description) {
    if (!passed) throw new AssertionError("assertion failed: " + description);
  }

  private static void reportStep(String step) {
    printLine("did: " + step);
  }

  private static void printLine(String line) {
    byte[] bytes = bytes(line + "\n");
    System.out.write(bytes, 0, bytes.length);
    System.out.flush();
  }

  private static String json(Message message) {
    String properties = message.userProperties.stream()
        .map(property -> "[" + quoted(property.get(0)) + "," + quoted(property.get(1)) + "]")
        .collect(Collectors.joining(","));
    return "{\"topic\":" + quoted(message.topic) + ",\"payload\":" + quoted(HexFormat.of().formatHex(message.payload))
        + ",\"contentType\":" + quoted(message.contentType) + ",\"responseTopic\":" + quoted(message.responseTopic)
        + ",\"correlationData\":"
        + quoted(message.correlationData == null ? null : HexFormat.of().formatHex(message.correlationData))
        + ",\"userProperties\":[" + properties + "]}";
  }

  /** Does not escape; the test data needs no escaping. */
  private static String quoted(String text) {
    return text == null ? "null" : "\"" + text + "\"";
  }
}
