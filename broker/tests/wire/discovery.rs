//! A client's bootstrap requests: ApiVersions, Metadata, FindCoordinator, DescribeCluster.

use super::broker::Single;
use crate::support::hex::{hex, show};

/// Sends `request` on a new connection and compares the whole response.
#[track_caller]
fn expect(broker: &Single, request: &[&str], response: &[&str]) {
    let got = broker.connect().round_trip(&hex(request));
    let want = hex(response);
    assert_eq!(show(&got), show(&want));
}

/// Key, lowest and highest version of every API, as ApiVersions lists them.
const LIST: [&str; 52] = [
    "0000 0000 000c", // Produce: 0-2 advertised, not served (KAFKA-18659)
    "0001 0004 000c", // Fetch
    "0002 0001 000a", // ListOffsets
    "0003 0000 000c", // Metadata
    "000a 0000 0004", // FindCoordinator
    "0008 0002 0009", // OffsetCommit
    "0009 0001 0009", // OffsetFetch
    "000b 0000 0009", // JoinGroup
    "000c 0000 0004", // Heartbeat
    "000d 0000 0005", // LeaveGroup
    "000e 0000 0005", // SyncGroup
    "000f 0000 0006", // DescribeGroups
    "0010 0000 0005", // ListGroups
    "002a 0000 0002", // DeleteGroups
    "002f 0000 0000", // OffsetDelete
    "0044 0000 0001", // ConsumerGroupHeartbeat
    "0045 0000 0001", // ConsumerGroupDescribe
    "0012 0000 0003", // ApiVersions
    "0013 0002 0007", // CreateTopics
    "0015 0000 0002", // DeleteRecords
    "0016 0000 0005", // InitProducerId
    "0017 0002 0004", // OffsetForLeaderEpoch
    "0020 0001 0004", // DescribeConfigs
    "003c 0000 0002", // DescribeCluster
    "0014 0001 0006", // DeleteTopics
    "0021 0000 0002", // AlterConfigs
    "0022 0001 0002", // AlterReplicaLogDirs
    "0023 0001 0004", // DescribeLogDirs
    "0025 0000 0003", // CreatePartitions
    "002b 0000 0002", // ElectLeaders
    "002c 0000 0001", // IncrementalAlterConfigs
    "002d 0000 0001", // AlterPartitionReassignments
    "002e 0000 0000", // ListPartitionReassignments
    "0037 0000 0002", // DescribeQuorum
    "004a 0000 0001", // ListConfigResources
    "004b 0000 0000", // DescribeTopicPartitions
    "0011 0000 0001", // SaslHandshake
    "0024 0000 0002", // SaslAuthenticate
    "0032 0000 0000", // DescribeUserScramCredentials
    "0033 0000 0000", // AlterUserScramCredentials
    "0030 0000 0001", // DescribeClientQuotas
    "0018 0000 0003", // AddPartitionsToTxn: 4 is between brokers
    "0019 0000 0004", // AddOffsetsToTxn
    "001a 0000 0005", // EndTxn
    "001b 0001 0001", // WriteTxnMarkers
    "001c 0000 0005", // TxnOffsetCommit
    "003d 0000 0000", // DescribeProducers
    "0041 0000 0000", // DescribeTransactions
    "0042 0000 0001", // ListTransactions
    "001d 0001 0003", // DescribeAcls
    "001e 0001 0003", // CreateAcls
    "001f 0001 0003", // DeleteAcls
];

#[test]
fn api_versions() {
    let broker = Single::start();
    let v0: Vec<&str> = [&["00000007", "0000", "00000034"][..], &LIST].concat();
    expect(&broker, &["0012 0000 00000007 ffff"], &v0);
    let v1 = [&v0[..], &["00000000"]].concat(); // + throttle time
    expect(&broker, &["0012 0001 00000007 ffff"], &v1);
    expect(&broker, &["0012 0002 00000007 ffff"], &v1);
    // v3 is flexible, but the response header has no tagged fields: there is no byte between the
    // correlation id and the error.
    let tagged = LIST.map(|row| [row, "00"]).concat();
    let v3 = [&["00000007", "0000", "35"][..], &tagged, &["00000000"]].concat();
    // The features are tagged fields: each has its tag, its size, and here a list of one.
    let name = "'transaction.version'";
    let supported = ["00 1a 02 14", name, "0001 0002 00"];
    let epoch = ["01 08 0000000000000004"]; // the index of the metadata entry
    let finalized = ["02 1a 02 14", name, "0002 0002 00"];
    let request = [
        "0012 0003 00000007 0004",
        "'test'",
        "00",
        "05",
        "'test'",
        "02",
        "'1'",
        "00",
    ];
    expect(&broker, &request, &[&v3[..], &["01"], &supported].concat());
    broker.enable_transactions();
    let enabled = [&v3[..], &["03"], &supported, &epoch, &finalized].concat();
    expect(&broker, &request, &enabled);
}

#[test]
fn api_versions_of_an_unknown_version_gets_v0_with_error_35() {
    let broker = Single::start();
    let response = [&["00000007", "0023", "00000034"][..], &LIST].concat();
    let mut connection = broker.connect();
    // Everything after the correlation id is ignored, because its format is unknown.
    let got = connection.round_trip(&hex(&["0012 0063 00000007", "deadbeef"]));
    assert_eq!(show(&got), show(&hex(&response)));
    // The connection stays usable, as KIP-511 requires.
    let got = connection.round_trip(&hex(&["0012 0000 00000008 ffff"]));
    assert_eq!(got[..6], [0, 0, 0, 8, 0, 0]);
}

#[test]
fn api_versions_with_a_bad_software_name_is_refused() {
    let broker = Single::start();
    let got = broker.connect().round_trip(&hex(&[
        "0012 0003 00000007 ffff 00",
        "02",
        "'-'",
        "02",
        "'1'",
        "00",
    ]));
    assert_eq!(got[..6], [0, 0, 0, 7, 0, 42]);
}

const BROKER_1: &str = "00000001 0005 6b61666b61 00002384"; // 1, "kafka", 9092
const BROKER_1_FLEXIBLE: &str = "00000001 06 6b61666b61 00002384 00 00"; // no rack, no tags

#[test]
fn metadata_v0_empty_means_all() {
    let broker = Single::start();
    broker.topic();
    let all = [
        "00000003",
        "00000001",
        BROKER_1,
        "00000001 0000 0001",
        "'t'",
        "00000001 0000 00000000 00000001", // partition 0 of leader 1
        "00000001 00000001 00000001 00000001", // replicas, ISR
    ];
    expect(&broker, &["0003 0000 00000003 ffff", "00000000"], &all);
}

#[test]
fn metadata_v1_empty_means_none_and_null_all() {
    let broker = Single::start();
    broker.topic();
    let head = ["00000003", "00000001", BROKER_1, "ffff", "00000001"]; // rack, controller
    let none = [&head[..], &["00000000"]].concat();
    expect(&broker, &["0003 0001 00000003 ffff", "00000000"], &none);
    let topic = [
        "00000001 0000 0001",
        "'t'",
        "00", // not internal
        "00000001 0000 00000000 00000001",
        "00000001 00000001 00000001 00000001",
    ];
    let all = [&head[..], &topic].concat();
    expect(&broker, &["0003 0001 00000003 ffff", "ffffffff"], &all);
}

#[test]
fn metadata_v4_of_an_unknown_topic() {
    let broker = Single::start();
    let response = [
        "00000003",
        "00000000", // throttle time
        "00000001",
        BROKER_1,
        "ffff",
        "0006",
        "'golden'", // cluster id
        "00000001", // controller
        "00000001 0003 0001",
        "'u'", // UNKNOWN_TOPIC_OR_PARTITION
        "00 00000000",
    ];
    let request = ["0003 0004 00000003 ffff", "00000001 0001", "'u'", "01"];
    expect(&broker, &request, &response);
}

#[test]
fn metadata_v12_by_id_and_all() {
    let broker = Single::start();
    broker.topic();
    let response = [
        "00000003 00", // header v1
        "00000000",
        "02",
        BROKER_1_FLEXIBLE,
        "07",
        "'golden'",
        "00000001",
        "02 0000 02",
        "'t'",
        "0102030405060708090a0b0c0d0e0f10",
        "00",
        "02 0000 00000000 00000001 00000000", // leader 1, epoch 0
        "02 00000001 02 00000001 01 00",      // replicas, ISR, nobody offline
        "80000000 00",                        // operations: not asked for
        "00",
    ];
    // Null: all.
    expect(
        &broker,
        &["0003 000c 00000003 ffff 00", "00 01 00 00"],
        &response,
    );
    // By id, the name being null.
    let by_id = [
        "0003 000c 00000003 ffff 00",
        "02",
        "0102030405060708090a0b0c0d0e0f10",
    ];
    let by_id = [&by_id[..], &["00 00", "01 00 00"]].concat();
    expect(&broker, &by_id, &response);
    // An unknown id: UNKNOWN_TOPIC_ID, and a null name.
    let other = [
        "0003 000c 00000003 ffff 00",
        "02",
        "ff02030405060708090a0b0c0d0e0f10",
    ];
    let other = [&other[..], &["00 00", "01 00 00"]].concat();
    let unknown = [
        &response[..7],
        &[
            "02 0064 00",
            "ff02030405060708090a0b0c0d0e0f10",
            "00 01 80000000 00",
            "00",
        ],
    ];
    expect(&broker, &other, &unknown.concat());
}

#[test]
fn find_coordinator_finds_a_broker_for_groups_and_for_enabled_transactions() {
    let broker = Single::start();
    let v0 = ["0000000a", "0000", "00000001 0005", "'kafka'", "00002384"];
    expect(&broker, &["000a 0000 0000000a ffff", "0001", "'g'"], &v0);
    let v4 = [
        "0000000a 00",
        "00000000",
        "02 02",
        "'g'",
        "00000001 06",
        "'kafka'",
        "00002384 0000 00 00",
        "00",
    ];
    expect(
        &broker,
        &["000a 0004 0000000a ffff 00", "00", "02 02", "'g'", "00"],
        &v4,
    );
    let request = ["000a 0001 0000000a ffff", "0001", "'t'", "01"];
    let not_available = [
        "0000000a",
        "00000000 000f 0069",
        "'__transaction_state cannot be created yet: '",
        "'not every broker supports transactions yet: finish the upgrade'",
        "ffffffff 0000 ffffffff",
    ];
    expect(&broker, &request, &not_available);
    broker.enable_transactions();
    let found = ["0000000a", "00000000 0000 ffff", BROKER_1];
    expect(&broker, &request, &found);
}

#[test]
fn describe_cluster_v0_and_v1() {
    let broker = Single::start();
    let v0 = [
        "0000003c 00",
        "00000000 0000 00", // throttle, no error, no message
        "07",
        "'golden'",
        "00000001", // controller
        "02",
        BROKER_1_FLEXIBLE,
        "80000000 00",
    ];
    expect(&broker, &["003c 0000 0000003c ffff 00", "00 00"], &v0);
    let v1 = [&v0[..2], &["01"], &v0[2..]].concat(); // endpoint type: brokers
    expect(&broker, &["003c 0001 0000003c ffff 00", "00 01 00"], &v1);
}
