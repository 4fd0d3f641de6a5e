import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.message.ApiMessageType;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The scenarios of compare.py for Kafka's Java client. It first prints the number of each API and
 * error. Then each line `SCENARIO ADDRESS` gets a line with the error that reached it, or `ok`.
 */
public class ErrorCodes {
    static final TopicPartition PARTITION = new TopicPartition("t", 0);
    static final long LIMIT_MS = 20_000;

    public static void main(String[] arguments) throws Exception {
        // The mock cluster encodes later versions of these in a form that Java cannot read.
        var highest = ApiMessageType.class.getDeclaredField("highestSupportedVersion");
        highest.setAccessible(true);
        highest.setShort(ApiMessageType.API_VERSIONS, (short) 2);
        highest.setShort(ApiMessageType.FIND_COORDINATOR, (short) 2);
        highest.setShort(ApiMessageType.JOIN_GROUP, (short) 5);
        highest.setShort(ApiMessageType.SYNC_GROUP, (short) 3);
        highest.setShort(ApiMessageType.HEARTBEAT, (short) 3);
        highest.setShort(ApiMessageType.LEAVE_GROUP, (short) 1);

        for (ApiKeys api : ApiKeys.values()) System.out.print(api.name + "=" + api.id + " ");
        for (Errors error : Errors.values()) System.out.print(error.name() + "=" + error.code() + " ");
        System.out.println();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            new Thread(() -> System.out.println(words[1] + " " + outcome(words[0], words[1]))).start();
        }
    }

    static String outcome(String scenario, String address) {
        Map<String, Object> settings = new HashMap<>();
        settings.put("bootstrap.servers", address);
        settings.put("enable.metrics.push", false);
        settings.put("metric.reporters", "");
        try {
            if (scenario.equals("produce") || scenario.equals("transact")) {
                produce(settings, scenario.equals("transact"));
            } else {
                consume(settings, scenario);
            }
            return "ok";
        } catch (Exception error) {
            return error.toString().replace('\n', ' ');
        }
    }

    @SuppressWarnings("removal")
    static void produce(Map<String, Object> settings, boolean isTransactional) throws Exception {
        if (isTransactional) settings.put("transactional.id", "x");
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        try {
            if (isTransactional) {
                producer.initTransactions();
                producer.beginTransaction();
            }
            producer.send(new ProducerRecord<>("t", 0, null, "x")).get(LIMIT_MS, TimeUnit.MILLISECONDS);
            if (isTransactional) {
                var offsets = Map.of(PARTITION, new OffsetAndMetadata(1));
                producer.sendOffsetsToTransaction(offsets, new ConsumerGroupMetadata("g"));
                producer.commitTransaction();
            }
        } finally {
            producer.close(Duration.ZERO);
        }
    }

    static void consume(Map<String, Object> settings, String scenario) throws Exception {
        settings.put("group.id", "g");
        settings.put("auto.offset.reset", "earliest");
        settings.put("enable.auto.commit", false);
        settings.put("heartbeat.interval.ms", 200);
        settings.put("session.timeout.ms", 6_000);
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            if (scenario.equals("assigned")) {
                consumer.assign(List.of(PARTITION));
            } else {
                consumer.subscribe(List.of("t"));
            }
            long deadline = System.currentTimeMillis() + LIMIT_MS;
            while (consumer.poll(Duration.ofMillis(200)).isEmpty()) {
                if (System.currentTimeMillis() > deadline) throw new IllegalStateException("no record came");
            }
            if (scenario.equals("assigned")) {
                consumer.commitSync();
            } else {
                // Several heartbeats fall into this time.
                for (int poll = 0; poll < 5; poll++) consumer.poll(Duration.ofMillis(200));
            }
        }
    }
}
