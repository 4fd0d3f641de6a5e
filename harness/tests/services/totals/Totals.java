// Sums the payments of each customer with Kafka Streams. With BUG=1 it keeps the default
// guarantee, at_least_once, and so may count a payment twice.
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Materialized;

public class Totals {
    public static void main(String[] arguments) {
        var settings = new Properties();
        settings.put("bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS"));
        settings.put("application.id", "totals");
        settings.put("state.dir", System.getenv("STATE_DIR"));
        if (!"1".equals(System.getenv("BUG"))) {
            settings.put("processing.guarantee", "exactly_once_v2");
        }

        var topology = new StreamsBuilder();
        topology.stream("payments", Consumed.with(Serdes.String(), Serdes.String()))
            .groupByKey()
            .aggregate(
                () -> 0L,
                (customer, cents, total) -> total + Long.parseLong(cents),
                Materialized.with(Serdes.String(), Serdes.Long()))
            .toStream()
            .to("totals");
        var streams = new KafkaStreams(topology.build(), settings);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
