// Assertions and output format of the Java client programs. client-program.ts parses the output.
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.ConsumerRecord;

final class Report {
  static final List<String> CODECS = List.of("none", "gzip", "snappy", "lz4", "zstd");

  private Report() {}

  static void reportStep(String step) {
    printLine("did: " + step);
  }

  static void printLine(String line) {
    System.out.println(line);
    System.out.flush();
  }

  static void expect(boolean passed, String description) {
    if (!passed) throw new AssertionError("assertion failed: " + description);
  }

  /** Polls the condition for up to 25 seconds. */
  static void waitFor(String description, Callable<Boolean> condition) throws Exception {
    for (long end = System.nanoTime() + 25_000_000_000L; !condition.call(); Thread.sleep(50))
      expect(System.nanoTime() < end, "within 25 s: " + description);
  }

  /** Prints a consumed record. */
  static void record(ConsumerRecord<byte[], byte[]> record) {
    String headers = Arrays.stream(record.headers().toArray())
        .map(header -> "[" + quoted(header.key().getBytes()) + "," + quoted(header.value()) + "]")
        .collect(Collectors.joining(","));
    printLine("record: {\"key\":" + quoted(record.key()) + ",\"value\":" + quoted(record.value())
        + ",\"headers\":[" + headers + "],\"timestampMs\":" + record.timestamp() + "}");
  }

  /** Does not escape; the test data needs no escaping. */
  private static String quoted(byte[] bytes) {
    return bytes == null ? "null" : "\"" + new String(bytes) + "\"";
  }
}
