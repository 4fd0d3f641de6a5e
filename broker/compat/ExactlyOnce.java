// Feeds the numbers 0, 1, 2, ... to an application, kills a broker and then the application, each
// inside an open transaction, and checks that a read_committed consumer gets one result for each.
//
//   ExactlyOnce copies|counts FILE|TOPIC@BROKERS OUTPUT-TOPIC COMMAND...
import static java.nio.file.StandardOpenOption.APPEND;
import static java.nio.file.StandardOpenOption.CREATE;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class ExactlyOnce {
    static final int REMAINDERS = 97;
    static final int PARTITIONS = 6;
    /** The results that each stage of the run must add. */
    static final int STAGE = 2000;
    /** The input stays at most this far ahead of the results, so a slow machine catches up. */
    static final int BACKLOG = 3000;
    static final Duration PATIENCE = Duration.ofSeconds(120);
    static final String BROKERS = System.getenv("BROKERS");
    static final Path LOG = Path.of(System.getenv("SCRATCH"), "application.log");

    final long began = System.nanoTime();
    final Admin admin = Admin.create(Map.of("bootstrap.servers", BROKERS));
    final boolean counts;
    final String output;
    final List<TopicPartition> partitions;
    final List<String> command;
    final Input input;
    final Results live;
    /** Null while it is not meant to run. */
    volatile Process application;
    boolean feeding = true;

    public static void main(String[] arguments) throws Exception {
        try {
            new ExactlyOnce(arguments).run();
            System.exit(0);
        } catch (Failure failure) {
            System.out.println("FAILED: " + failure.getMessage());
        } catch (Exception unexpected) {
            System.out.print("FAILED: ");
            unexpected.printStackTrace(System.out);
        }
        if (Files.exists(LOG)) {
            var lines = Files.readAllLines(LOG).stream()
                .filter(line -> line.matches(".*(\\] (WARN|ERROR) |Exception).*")).toList();
            System.out.println("The application's last warnings (LOGS=FOLDER keeps all logs):");
            lines.stream().skip(Math.max(0, lines.size() - 10)).forEach(System.out::println);
        }
        System.exit(1);
    }

    ExactlyOnce(String[] arguments) throws Exception {
        counts = arguments[0].equals("counts");
        output = arguments[2];
        command = List.of(arguments).subList(3, arguments.length);
        partitions = IntStream.range(0, PARTITIONS)
            .mapToObj(index -> new TopicPartition(output, index)).toList();
        // As the cluster's default, it also holds for the topics that others create.
        var everyBroker = new ConfigResource(ConfigResource.Type.BROKER, "");
        var two = new ConfigEntry("min.insync.replicas", "2");
        admin.incrementalAlterConfigs(
            Map.of(everyBroker, List.of(new AlterConfigOp(two, AlterConfigOp.OpType.SET))))
            .all().get();
        createTopic(BROKERS, output);
        input = new Input(arguments[1]);
        live = new Results("read_committed");
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            if (application != null) application.destroyForcibly().onExit().join();
        }));
    }

    void run() throws Exception {
        startApplication();
        awaitStage("with three brokers");
        checkReplication();

        int killed = killCoordinator();
        awaitStage("without broker " + killed);
        execute(System.getenv("CLUSTER"), "restart", "" + killed);
        ok("broker " + killed + " is back");

        killApplication();
        startApplication();
        awaitStage("from the application's successor");

        feeding = false;
        await("a result for every number", () -> live.seen.cardinality() >= input.count);
        stopApplication();
        await("the end of every transaction", () ->
            ends(IsolationLevel.READ_COMMITTED).equals(ends(IsolationLevel.READ_UNCOMMITTED)));
        live.readToEnd().checkComplete();

        // A later reader gets its aborted transactions from what the restarted broker has rebuilt.
        await("broker " + killed + " to lead again", () -> {
            admin.electLeaders(ElectionType.PREFERRED, Set.copyOf(partitions)).partitions().get();
            return replicas().stream().allMatch(one ->
                one.isr().size() == 3 && one.replicas().get(0).equals(one.leader()));
        });
        new Results("read_committed").readToEnd().checkComplete();
        int aborted = new Results("read_uncommitted").readToEnd().records - input.count;
        require(aborted > 0, "the killed application left no aborted record in " + output);
        ok("%d numbers have one result each, in order; %d aborted records stay hidden"
            .formatted(input.count, aborted));
    }

    void checkReplication() throws Exception {
        var names = admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get();
        for (var topic : admin.describeTopics(names).allTopicNames().get().values()) {
            var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic.name());
            var minimum = admin.describeConfigs(List.of(resource)).all().get().get(resource)
                .get("min.insync.replicas").value();
            int replicas = topic.partitions().get(0).replicas().size();
            require(replicas == 3 && minimum.equals("2"),
                "%s has %d replicas and min.insync.replicas=%s, not 3 and 2"
                    .formatted(topic.name(), replicas, minimum));
        }
        ok("all " + names.size() + " topics have 3 replicas and min.insync.replicas=2");
    }

    /** A transaction with records from `offset` on in a partition that `leader` leads. */
    record Open(String id, int coordinator, TopicPartition partition, int leader, long offset) {}

    int killCoordinator() throws Exception {
        for (int attempt = 0; attempt < 3; attempt++) {
            var open = freezeInTransaction();
            execute(System.getenv("CLUSTER"), "kill", "" + open.coordinator);
            boolean inTime = isStillOpen(open);
            signal("CONT");
            if (inTime) {
                ok("killed broker %d, the coordinator of %s, which is open in %s from offset %d"
                    .formatted(open.coordinator, open.id, open.partition, open.offset));
                return open.coordinator;
            }
            execute(System.getenv("CLUSTER"), "restart", "" + open.coordinator);
        }
        throw new Failure("three times, the transaction ended before its coordinator was killed");
    }

    void killApplication() throws Exception {
        var open = freezeInTransaction();
        application.destroyForcibly().waitFor();
        application = null;
        ok("killed the application, whose transaction is open in %s from offset %d"
            .formatted(open.partition, open.offset));
    }

    /** A transaction may last milliseconds, so the application stands still while we aim. */
    Open freezeInTransaction() throws Exception {
        var found = new ArrayList<Open>();
        await("an open transaction with records in " + output, () -> {
            signal("STOP");
            try {
                findOpen().ifPresent(found::add);
            } finally {
                if (found.isEmpty()) signal("CONT");
            }
            return !found.isEmpty();
        });
        return found.get(0);
    }

    /** The partition's leader is not the coordinator, so it can bear witness after the kill. */
    Optional<Open> findOpen() throws Exception {
        var leaders = replicas();
        var producers = admin.describeProducers(partitions).all().get();
        var ids = admin.listTransactions().all().get().stream()
            .map(TransactionListing::transactionalId).toList();
        for (var entry : admin.describeTransactions(ids).all().get().entrySet()) {
            var transaction = entry.getValue();
            if (transaction.state() != TransactionState.ONGOING) continue;
            for (var partition : partitions) {
                var leader = leaders.get(partition.partition()).leader();
                if (leader == null || leader.id() == transaction.coordinatorId()) continue;
                for (var producer : producers.get(partition).activeProducers()) {
                    var offset = producer.currentTransactionStartOffset();
                    // With another epoch it is the transaction before, whose marker is under way.
                    if (offset.isPresent() && producer.producerId() == transaction.producerId()
                        && producer.producerEpoch() == transaction.producerEpoch()) {
                        return Optional.of(new Open(entry.getKey(), transaction.coordinatorId(),
                            partition, leader.id(), offset.getAsLong()));
                    }
                }
            }
        }
        return Optional.empty();
    }

    boolean isStillOpen(Open open) throws Exception {
        var witness = new DescribeProducersOptions().brokerId(open.leader);
        return admin.describeProducers(List.of(open.partition), witness).all().get()
            .get(open.partition).activeProducers().stream()
            .anyMatch(one -> one.currentTransactionStartOffset().orElse(-1) == open.offset);
    }

    void startApplication() throws Exception {
        application = new ProcessBuilder(command).redirectErrorStream(true)
            .redirectOutput(ProcessBuilder.Redirect.appendTo(LOG.toFile())).start();
    }

    void stopApplication() throws Exception {
        application.destroy();
        require(application.waitFor(PATIENCE.toSeconds(), TimeUnit.SECONDS),
            "the application has not ended " + PATIENCE.toSeconds() + " s after SIGTERM");
        application = null;
    }

    void signal(String name) throws Exception {
        execute("bash", "-c", "kill -" + name + " " + application.pid());
    }

    /** Counts from the input, since results that were already under way prove nothing. */
    void awaitStage(String when) throws Exception {
        int wanted = input.count + STAGE;
        await(wanted + " results " + when, () -> live.records >= wanted);
        ok(live.records + " results are committed " + when);
    }

    /** Feeds and reads until the condition holds. */
    void await(String what, Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + PATIENCE.toNanos();
        var lastError = "";
        while (true) {
            if (application != null && !application.isAlive()) {
                throw new Failure("the application ended with status " + application.exitValue());
            }
            if (feeding && input.count < live.records + BACKLOG) input.feed(25);
            live.poll();
            try {
                if (condition.call()) return;
            } catch (ExecutionException error) {
                if (!(error.getCause() instanceof RetriableException)) throw error;
                lastError = "; the last error was " + error.getCause();
            }
            require(System.nanoTime() < deadline,
                "waited %d s for %s; %d of %d numbers have a result, and %d is the first without%s"
                    .formatted(PATIENCE.toSeconds(), what, live.records, input.count,
                        live.seen.nextClearBit(0), lastError));
        }
    }

    List<TopicPartitionInfo> replicas() throws Exception {
        return admin.describeTopics(List.of(output)).allTopicNames().get().get(output).partitions();
    }

    Map<TopicPartition, Long> ends(IsolationLevel level) throws Exception {
        var latest = new HashMap<TopicPartition, OffsetSpec>();
        partitions.forEach(partition -> latest.put(partition, OffsetSpec.latest()));
        var ends = new HashMap<TopicPartition, Long>();
        admin.listOffsets(latest, new ListOffsetsOptions(level)).all().get()
            .forEach((partition, end) -> ends.put(partition, end.offset()));
        return ends;
    }

    /** The numbers, as records of a topic or lines of a file. */
    static class Input {
        final String name;
        KafkaProducer<String, String> producer;
        volatile Exception refusal;
        int count;

        Input(String where) throws Exception {
            var parts = where.startsWith("/") ? new String[] {where} : where.split("@");
            name = parts[0];
            if (parts.length == 1) return;
            createTopic(parts[1], name);
            var text = new StringSerializer();
            producer = new KafkaProducer<>(Map.of("bootstrap.servers", parts[1]), text, text);
        }

        void feed(int more) throws Exception {
            require(refusal == null, "a number could not be written to " + name + ": " + refusal);
            var numbers = IntStream.range(count, count + more).mapToObj(String::valueOf).toList();
            count += more;
            if (producer == null) {
                Files.write(Path.of(name), numbers, CREATE, APPEND);
                return;
            }
            for (var number : numbers) {
                producer.send(new ProducerRecord<>(name, number, number), (written, error) -> {
                    if (error != null) refusal = error;
                });
            }
        }
    }

    /** One reader of the output. If it reads committed records, it fails at the first wrong one. */
    class Results {
        final KafkaConsumer<String, String> consumer;
        final boolean committed;
        final BitSet seen = new BitSet();
        final Map<String, Integer> latest = new HashMap<>();
        int records;

        Results(String isolation) {
            var text = new StringDeserializer();
            committed = isolation.equals("read_committed");
            consumer = new KafkaConsumer<>(Map.of("bootstrap.servers", BROKERS,
                "isolation.level", isolation, "auto.offset.reset", "none"), text, text);
            consumer.assign(partitions);
            partitions.forEach(partition -> consumer.seek(partition, 0));
        }

        void poll() {
            for (var record : consumer.poll(Duration.ofMillis(25))) {
                records++;
                if (committed) check(record);
            }
        }

        void check(ConsumerRecord<String, String> record) {
            int value = Integer.parseInt(record.value());
            // The n-th count of a remainder stands for the n-th number that has it.
            int number = counts ? (value - 1) * REMAINDERS + Integer.parseInt(record.key()) : value;
            var before = latest.put(counts ? record.key() : "" + record.partition(), number);
            var fault = number < 0 || number >= input.count ? "has no input"
                : seen.get(number) ? "is a duplicate"
                : before != null && before > number ? "is out of order"
                : null;
            if (fault != null) {
                throw new Failure("the result %s=%s at offset %d of %s-%d %s".formatted(
                    record.key(), value, record.offset(), output, record.partition(), fault));
            }
            seen.set(number);
        }

        Results readToEnd() throws Exception {
            var ends = ends(IsolationLevel.READ_UNCOMMITTED);
            await("a reader to reach the offsets " + ends, () -> {
                poll();
                return partitions.stream().allMatch(one -> consumer.position(one) >= ends.get(one));
            });
            return this;
        }

        void checkComplete() {
            require(records == input.count, "%d of %d results are lost, first that of number %d"
                .formatted(input.count - records, input.count, seen.nextClearBit(0)));
        }
    }

    static void createTopic(String brokers, String name) throws Exception {
        try (var admin = Admin.create(Map.of("bootstrap.servers", brokers))) {
            var replicas = (short) brokers.split(",").length;
            admin.createTopics(List.of(new NewTopic(name, PARTITIONS, replicas))).all().get();
        }
    }

    static void execute(String... command) throws Exception {
        int status = new ProcessBuilder(command).inheritIO().start().waitFor();
        require(status == 0, String.join(" ", command) + " ended with status " + status);
    }

    void ok(String what) {
        System.out.printf("ok: %s (%d s)%n", what, (System.nanoTime() - began) / 1_000_000_000);
    }

    static void require(boolean holds, String otherwise) {
        if (!holds) throw new Failure(otherwise);
    }

    static class Failure extends RuntimeException {
        Failure(String message) {
            super(message);
        }
    }
}
