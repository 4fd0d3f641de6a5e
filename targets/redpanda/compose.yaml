# Three Redpanda brokers, reached from outside at 127.0.0.1:19092, :29092 and :39092.
# UNTESTED.
#
# Developer mode lets three brokers share a small machine, and does not count kills as a crash loop.
# The further flags switch fsync on again, and let compaction happen within a run.
# targets/redpanda/README.md explains them.
name: redpanda-under-test
x-broker: &broker
  image: docker.redpanda.com/redpandadata/redpanda:latest
x-flags: &flags >-
  --mode dev-container --smp 1 --memory 1G
  --unsafe-bypass-fsync=false
  --set redpanda.write_caching_default=false
  --set redpanda.log_segment_ms_min=100
  --set redpanda.log_compaction_interval_ms=500
services:
  redpanda-0:
    <<: *broker
    container_name: redpanda-0
    command:
      - redpanda start
      - --kafka-addr internal://0.0.0.0:9092,external://0.0.0.0:19092
      - --advertise-kafka-addr internal://redpanda-0:9092,external://127.0.0.1:19092
      - --rpc-addr redpanda-0:33145
      - --advertise-rpc-addr redpanda-0:33145
      - *flags
    ports: ["127.0.0.1:19092:19092"]
    volumes: ["redpanda-0:/var/lib/redpanda/data"]
  redpanda-1:
    <<: *broker
    container_name: redpanda-1
    command:
      - redpanda start
      - --kafka-addr internal://0.0.0.0:9092,external://0.0.0.0:29092
      - --advertise-kafka-addr internal://redpanda-1:9092,external://127.0.0.1:29092
      - --rpc-addr redpanda-1:33145
      - --advertise-rpc-addr redpanda-1:33145
      - --seeds redpanda-0:33145
      - *flags
    ports: ["127.0.0.1:29092:29092"]
    volumes: ["redpanda-1:/var/lib/redpanda/data"]
    depends_on: [redpanda-0]
  redpanda-2:
    <<: *broker
    container_name: redpanda-2
    command:
      - redpanda start
      - --kafka-addr internal://0.0.0.0:9092,external://0.0.0.0:39092
      - --advertise-kafka-addr internal://redpanda-2:9092,external://127.0.0.1:39092
      - --rpc-addr redpanda-2:33145
      - --advertise-rpc-addr redpanda-2:33145
      - --seeds redpanda-0:33145
      - *flags
    ports: ["127.0.0.1:39092:39092"]
    volumes: ["redpanda-2:/var/lib/redpanda/data"]
    depends_on: [redpanda-0]
volumes:
  redpanda-0:
  redpanda-1:
  redpanda-2:
