import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.io.StringReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import kafka.server.KafkaConfig;
import kafka.server.KafkaRaftServer;
import kafka.tools.StorageTool;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * Tries files with Kafka's controller. The arguments are "read" or "start", and a file with their texts, separated by lines of "--".
 * "read" checks a file as `kafka-storage.sh info` does. "start" also formats its directories, and starts a controller.
 * Prints a line for each file: "ok", or the error.
 */
public class FileOracle {
    public static void main(String[] args) throws Exception {
        Exit.Procedure fail = (code, message) -> { throw new IllegalStateException("Kafka exits with " + code); };
        Exit.setExitProcedure(fail);
        Exit.setHaltProcedure(fail);
        Path all = Path.of(args[1]);
        for (String text : Files.readString(all).split("\n--\n")) {
            try {
                Properties properties = new Properties();
                properties.load(new StringReader(text));
                KafkaConfig config = KafkaConfig.fromProps(properties, false);
                if (args[0].equals("start")) {
                    format(Files.writeString(all.resolveSibling("tried.properties"), text), properties);
                    CompletableFuture.runAsync(() -> start(config), it -> new Thread(it).start()).get(120, TimeUnit.SECONDS);
                }
                System.out.println("ok");
            } catch (Throwable error) {
                while (error.getCause() != null) error = error.getCause();
                System.out.println(error.toString().replace('\n', ' '));
            }
        }
        // A start that has failed leaves threads behind.
        Runtime.getRuntime().halt(0);
    }

    static void format(Path file, Properties properties) {
        String command = "format --cluster-id MkU3OEVBNTcwNTJENDM2Qg --config " + file;
        if (properties.getProperty("controller.quorum.voters", "").isBlank()) command += " --standalone";
        int code = StorageTool.execute(command.split(" "), new PrintStream(new ByteArrayOutputStream()));
        if (code != 0) throw new IllegalStateException("format ended with " + code);
    }

    static void start(KafkaConfig config) {
        KafkaRaftServer server = new KafkaRaftServer(config, Time.SYSTEM);
        server.startup();
        try {
            server.shutdown();
        } catch (RuntimeException error) {
            // A stop right after the start can fail. That says nothing about the file.
        }
    }
}
