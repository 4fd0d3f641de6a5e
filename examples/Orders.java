// Kafka Streams with exactly_once_v2. Each transaction spans a repartition topic, the output and
// the group's offsets.
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;

public class Orders {
    public static void main(String[] arguments) {
        var settings = new Properties();
        settings.put("bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS"));
        settings.put("application.id", System.getenv("GROUP_ID"));
        settings.put("processing.guarantee", "exactly_once_v2");
        settings.put("replication.factor", 3);
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        // A static member gets its partitions back without waiting for a session to time out.
        settings.put("group.instance.id", "orders");

        var topology = new StreamsBuilder();
        topology.<String, String>stream(System.getenv("INPUT_TOPIC"))
            .selectKey((key, number) -> "customer-" + key)
            .repartition()
            .mapValues(number -> "{\"order\": " + number + ", \"state\": \"paid\"}")
            .to(System.getenv("OUTPUT_TOPIC"));
        var streams = new KafkaStreams(topology.build(), settings);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
