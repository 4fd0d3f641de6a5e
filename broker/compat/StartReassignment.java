// Reassigns partition 0 of a topic to one broker: StartReassignment BROKERS TOPIC ID. Unlike
// kafka-reassign-partitions.sh it accepts a broker that is down, so the reassignment stays open.

import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewPartitionReassignment;
import org.apache.kafka.common.TopicPartition;

public class StartReassignment {
    public static void main(String[] args) throws Exception {
        var target = new NewPartitionReassignment(List.of(Integer.parseInt(args[2])));
        var moves = Map.of(new TopicPartition(args[1], 0), Optional.of(target));
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", args[0]))) {
            admin.alterPartitionReassignments(moves).all().get();
        }
    }
}
