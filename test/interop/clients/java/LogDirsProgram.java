// Tests the volume pool with the Java admin client: `LogDirsProgram PORT TOPIC DIRECTORY`. The directory contains the
// data directory and the volumes cold, closed (cordoned) and absent (offline).
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.TopicPartitionReplica;
import org.apache.kafka.common.errors.InvalidReplicaAssignmentException;
import org.apache.kafka.common.errors.KafkaStorageException;
import org.apache.kafka.common.errors.LogDirNotFoundException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public final class LogDirsProgram {
  public static void main(String[] args) throws Exception {
    Map<String, Object> server = Map.of("bootstrap.servers", "127.0.0.1:" + args[0]);
    var partition = new TopicPartition(args[1], 0);
    var replica = new TopicPartitionReplica(args[1], 0, 1);
    String root = args[2];
    var sent = new AtomicInteger();
    try (Admin admin = Admin.create(server);
        var producer = new KafkaProducer<>(server, new StringSerializer(), new StringSerializer())) {
      admin.createTopics(List.of(new NewTopic(args[1], 1, (short) 1).configs(Map.of("polylog.volumes", "cold")))).all().get();
      var dirs = admin.describeLogDirs(List.of(1)).allDescriptions().get().get(1);
      Report.expect(dirs.size() == 4, "four log directories");
      Report.expect(dirs.get(root + "/cold").replicaInfos().containsKey(partition), "the partition is on cold");
      Report.expect(dirs.get(root + "/cold").totalBytes().isPresent(), "a size");
      Report.expect(dirs.get(root + "/closed").isCordoned(), "a cordoned volume");
      Report.expect(dirs.get(root + "/absent").error() instanceof KafkaStorageException, "an offline volume");
      Report.reportStep("described volumes");

      expectRefusal(admin, replica, root + "/unknown", LogDirNotFoundException.class);
      expectRefusal(admin, replica, root + "/closed", InvalidReplicaAssignmentException.class);
      expectRefusal(admin, replica, root + "/absent", KafkaStorageException.class);
      Report.reportStep("refused moves");

      var isMoved = new AtomicBoolean();
      Runnable send = () -> producer.send(new ProducerRecord<>(args[1], sent.getAndIncrement() + " ".repeat(1000)));
      while (sent.get() < 3000) send.run();
      producer.flush();
      var load = new Thread(() -> {
        for (; !isMoved.get(); producer.flush()) send.run();
      });
      load.setDaemon(true);
      load.start();
      admin.alterReplicaLogDirs(Map.of(replica, root + "/data")).all().get();
      Report.waitFor("the move ends", () -> {
        var info = admin.describeReplicaLogDirs(List.of(replica)).all().get().get(replica);
        boolean isDone = (root + "/data").equals(info.getCurrentReplicaLogDir());
        Report.expect(isDone || (root + "/data").equals(info.getFutureReplicaLogDir()), "a future replica");
        return isDone;
      });
      isMoved.set(true);
      load.join();
      Report.reportStep("moved a partition under load");
    }
    try (var consumer = new KafkaConsumer<>(server, new StringDeserializer(), new StringDeserializer())) {
      consumer.assign(List.of(partition));
      consumer.seek(partition, 0);
      Report.expect(consumer.endOffsets(List.of(partition)).get(partition) == sent.get(), "each record once");
      while (consumer.position(partition) < sent.get())
        for (var record : consumer.poll(Duration.ofMillis(200)))
          Report.expect(record.value().trim().equals("" + record.offset()), "records in order");
      Report.reportStep("all");
    }
  }

  private static void expectRefusal(Admin admin, TopicPartitionReplica replica, String path, Class<?> type)
      throws InterruptedException {
    try {
      admin.alterReplicaLogDirs(Map.of(replica, path)).all().get();
      Report.expect(false, "a refusal of " + path);
    } catch (ExecutionException error) {
      Report.expect(type.isInstance(error.getCause()), type + ", not " + error.getCause());
    }
  }
}
