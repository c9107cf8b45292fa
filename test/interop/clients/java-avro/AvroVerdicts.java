import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/** Reads lines of "reader TAB writer" from a file, and prints Apache Avro's verdict on each. */
public final class AvroVerdicts {
  public static void main(String[] args) throws Exception {
    StringBuilder verdicts = new StringBuilder();
    for (String line : Files.readAllLines(Path.of(args[0]))) {
      String[] pair = line.split("\t");
      Schema reader = new Schema.Parser().parse(pair[0]);
      Schema writer = new Schema.Parser().parse(pair[1]);
      verdicts.append(SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType()).append('\n');
    }
    System.out.print(verdicts);
  }
}
