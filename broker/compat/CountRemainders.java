// The application of `kafka-streams`. It counts numbers by their remainder, so each of its
// transactions spans a repartition topic, a changelog, the output and the group's offsets.
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;

public class CountRemainders {
    public static void main(String[] arguments) {
        var settings = new Properties();
        settings.put("bootstrap.servers", arguments[0]);
        settings.put("state.dir", arguments[1]);
        settings.put("application.id", "remainders");
        settings.put("processing.guarantee", "exactly_once_v2");
        settings.put("replication.factor", 3);
        settings.put("num.stream.threads", 2);
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        // Without a cache every input has its own output, so no loss can hide behind a duplicate.
        settings.put("statestore.cache.max.bytes", 0);
        // The defaults would outlast the run.
        settings.put("repartition.purge.interval.ms", 2000);
        settings.put("session.timeout.ms", 10000);

        var topology = new StreamsBuilder();
        topology.<String, String>stream("numbers")
            .groupBy((key, number) -> "" + Integer.parseInt(number) % ExactlyOnce.REMAINDERS)
            .count()
            .toStream()
            .mapValues(count -> count.toString())
            .to("counts");
        var streams = new KafkaStreams(topology.build(), settings);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
