import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.InvalidOffsetException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.utils.AppInfoParser;
import org.slf4j.LoggerFactory;

/**
 * The adapter for Apache Kafka's Java client; see docs/client-libraries.md. Its arguments are
 * further settings of every client, as NAME=VALUE.
 *
 * <p>The client retries by itself and reports only its last error, so no error is "definite".
 */
public class JavaAdapter {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final List<String> FEATURES = List.of(
        "produce", "assign", "groups", "consumer-protocol", "idempotence", "acks", "headers",
        "gzip", "snappy", "lz4", "zstd", "transactions", "abort-in-flight", "send-offsets",
        "producer-id");
    private static final Map<String, String> DEFAULTS = Map.of(
        // Metrics only make a client slower to start.
        "metric.reporters", "",
        "enable.metrics.push", "false",
        // The usual timeouts would outlast the harness's recovery limit.
        "max.block.ms", "10000",
        "default.api.timeout.ms", "10000",
        "socket.connection.setup.timeout.max.ms", "4000");

    private record ProducerId(long id, short epoch) {}

    private final Map<String, String> overrides = new HashMap<>();
    private final ArrayNode rebalances = JSON.createArrayNode();
    private KafkaProducer<byte[], byte[]> producer;
    private KafkaConsumer<byte[], byte[]> consumer;
    private String consumedTopic;

    public static void main(String[] arguments) throws Exception {
        // Log4j writes to standard output by default, which belongs to the protocol.
        var output = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        System.setOut(System.err);
        startLoggingQuietly();
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        var adapter = new JavaAdapter(arguments);
        var announcement = JSON.createObjectNode().put("protocol", 1);
        announcement.put("library", "kafka-clients " + AppInfoParser.getVersion());
        FEATURES.forEach(announcement.putArray("features")::add);
        output.println(announcement);

        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            var response = JSON.createObjectNode();
            try {
                adapter.execute(JSON.readTree(line), response);
            } catch (KafkaException | IllegalStateException error) {
                response.set("error", describe(error));
            }
            output.println(response);
        }
    }

    /** Without a logger SLF4J prints a warning, which would be quoted beside every failure. */
    private static void startLoggingQuietly() {
        var errors = System.err;
        System.setErr(new PrintStream(OutputStream.nullOutputStream()));
        LoggerFactory.getILoggerFactory();
        System.setErr(errors);
    }

    private JavaAdapter(String[] settings) {
        for (String setting : settings) {
            String[] parts = setting.split("=", 2);
            if (parts.length < 2) {
                throw new IllegalArgumentException("expected NAME=VALUE, not " + setting);
            }
            overrides.put(parts[0], parts[1]);
        }
    }

    @SuppressWarnings("deprecation") // Clients before 4.1 have only close(Duration).
    private void execute(JsonNode command, ObjectNode response) throws Exception {
        switch (command.get("op").asText()) {
            case "create-producer" -> createProducer(config(command));
            case "send" -> send(command, response);
            case "close-producer" -> producer.close(Duration.ZERO);
            case "assign" -> assign(command);
            case "subscribe" -> subscribe(command);
            case "poll" -> poll(Duration.ofMillis(command.get("timeout_ms").asLong()), response);
            case "commit-offsets" -> consumer.commitSync(offsets(command));
            case "close-consumer" -> consumer.close(Duration.ofSeconds(2));
            case "begin-transaction" -> producer.beginTransaction();
            case "send-offsets" ->
                producer.sendOffsetsToTransaction(offsets(command), consumer.groupMetadata());
            case "commit-transaction" -> commitTransaction(response);
            case "abort-transaction" -> producer.abortTransaction();
            case "producer-id" -> {
                var current = producerId();
                if (current != null) {
                    response.putArray("producer").add(current.id()).add(current.epoch());
                }
            }
            default -> throw new IllegalArgumentException("unknown command " + command.get("op"));
        }
    }

    private Map<String, Object> config(JsonNode command) {
        var config = new HashMap<String, Object>(DEFAULTS);
        JsonNode given = command.get("config");
        given.fieldNames().forEachRemaining(name -> config.put(name, given.get(name).asText()));
        config.putAll(overrides);
        return config;
    }

    private void createProducer(Map<String, Object> config) {
        var serializer = new ByteArraySerializer();
        producer = new KafkaProducer<>(config, serializer, serializer);
        if (config.containsKey("transactional.id")) {
            try {
                producer.initTransactions();
            } catch (KafkaException error) {
                producer.close(Duration.ZERO);
                throw error;
            }
        }
    }

    private void send(JsonNode command, ObjectNode response) throws Exception {
        var before = producerId();
        var futures = enqueue(command.get("topic").asText(), command.get("records"));
        if (command.has("abort_after_us")) {
            TimeUnit.MICROSECONDS.sleep(command.get("abort_after_us").asLong());
            producer.abortTransaction();
        }
        var results = response.putArray("results");
        for (var future : futures) {
            var result = results.addObject();
            try {
                result.put("offset", future.get().offset());
            } catch (ExecutionException error) {
                result.set("error", describe(error.getCause()));
            }
        }
        var after = producerId();
        int firstEpoch = before == null ? 0 : before.epoch();
        response.put("epoch_bumped", after != null && after.epoch() != firstEpoch);
    }

    private List<Future<RecordMetadata>> enqueue(String topic, JsonNode records)
            throws IOException {
        // Without metadata, each record would wait for max.block.ms.
        producer.partitionsFor(topic);
        var futures = new ArrayList<Future<RecordMetadata>>();
        for (JsonNode given : records) {
            Long timestamp = given.hasNonNull("timestamp") ? given.get("timestamp").asLong() : null;
            var record = new ProducerRecord<>(topic, given.get("partition").asInt(), timestamp,
                given.get("key").binaryValue(), given.get("value").binaryValue());
            for (JsonNode header : given.get("headers")) {
                record.headers().add(header.get("key").asText(), header.get("value").binaryValue());
            }
            try {
                futures.add(producer.send(record));
            } catch (KafkaException | IllegalStateException error) {
                futures.add(CompletableFuture.failedFuture(error));
            }
        }
        return futures;
    }

    private void commitTransaction(ObjectNode response) {
        try {
            producer.commitTransaction();
        } catch (TimeoutException error) {
            // The commit may still succeed, so the client forbids an abort.
            response.set("error", describe(error));
        } catch (KafkaException error) {
            response.set("error", describe(error).put("aborted", tryToAbort()));
        }
    }

    private boolean tryToAbort() {
        try {
            producer.abortTransaction();
            return true;
        } catch (KafkaException | IllegalStateException error) {
            return false;
        }
    }

    /** The client has no public way to tell this. Returns null if the producer has no id. */
    private ProducerId producerId() throws ReflectiveOperationException {
        Object manager = field(producer, "transactionManager");
        if (manager == null) {
            return null;
        }
        Object current = field(manager, "producerIdAndEpoch");
        long id = (long) field(current, "producerId");
        return id < 0 ? null : new ProducerId(id, (short) field(current, "epoch"));
    }

    private static Object field(Object owner, String name) throws ReflectiveOperationException {
        var field = owner.getClass().getDeclaredField(name);
        field.setAccessible(true);
        return field.get(owner);
    }

    private void createConsumer(JsonNode command) {
        var deserializer = new ByteArrayDeserializer();
        consumer = new KafkaConsumer<>(config(command), deserializer, deserializer);
        consumedTopic = command.get("topic").asText();
        rebalances.removeAll();
    }

    private void assign(JsonNode command) {
        createConsumer(command);
        var offsets = offsets(command);
        consumer.assign(offsets.keySet());
        offsets.forEach(consumer::seek);
    }

    private void subscribe(JsonNode command) {
        createConsumer(command);
        consumer.subscribe(List.of(consumedTopic), new ConsumerRebalanceListener() {
            @Override
            public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
                noteRebalance(true, partitions);
            }

            @Override
            public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
                noteRebalance(false, partitions);
            }
        });
    }

    private void noteRebalance(boolean assigned, Collection<TopicPartition> partitions) {
        var numbers = rebalances.addObject().put("assigned", assigned).putArray("partitions");
        partitions.forEach(partition -> numbers.add(partition.partition()));
    }

    private void poll(Duration timeout, ObjectNode response) {
        var records = response.putArray("records");
        try {
            for (var record : consumer.poll(timeout)) {
                var polled = records.addObject();
                polled.put("partition", record.partition()).put("offset", record.offset());
                polled.put("key", record.key()).put("value", record.value());
                if (record.timestampType() == TimestampType.CREATE_TIME) {
                    polled.put("timestamp", record.timestamp());
                }
                var headers = polled.putArray("headers");
                for (var header : record.headers()) {
                    headers.addObject().put("key", header.key()).put("value", header.value());
                }
            }
        } finally {
            response.putArray("rebalances").addAll(rebalances);
            rebalances.removeAll();
        }
    }

    private Map<TopicPartition, OffsetAndMetadata> offsets(JsonNode command) {
        var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
        for (JsonNode position : command.get("offsets")) {
            var partition = new TopicPartition(consumedTopic, position.get("partition").asInt());
            offsets.put(partition, new OffsetAndMetadata(position.get("offset").asLong()));
        }
        return offsets;
    }

    private static ObjectNode describe(Throwable error) {
        var described = JSON.createObjectNode().put("message", error.toString());
        if (error instanceof InvalidOffsetException invalid) {
            int partition = invalid.partitions().iterator().next().partition();
            return described.put("code", "OFFSET_OUT_OF_RANGE").put("partition", partition);
        }
        Throwable cause = error.getCause() == null ? error : error.getCause();
        Errors known = Errors.forException(cause);
        boolean isOfProtocol = known.exception().getClass() == cause.getClass();
        described.put("code", isOfProtocol ? known.name() : cause.getClass().getSimpleName());
        // A client in an error state throws this very class, and not one of its subclasses.
        return described.put("fatal", error.getClass() == KafkaException.class);
    }
}
