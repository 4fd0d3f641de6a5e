# Three reference brokers and a service, written as for any other broker. The tests' `.env` sets the
# image, the ports and a seeded bug.
x-broker: &broker
  image: ${IMAGE}
  restart: unless-stopped
  networks: [inner, outer]
  entrypoint: >-
    /broker broker --data-dir=/data --voters=1@one:9094,2@two:9094,3@three:9094
    --replication-listen=0.0.0.0:9093 --controller-listen=0.0.0.0:9094
    --replica-lag-time-max-ms=2000 ${BUG:+--seeded-bug=$BUG}

services:
  one:
    <<: *broker
    command: >-
      --id=1 --replication-advertised=one:9093
      --client-listen=0.0.0.0:${PORT1} --client-advertised=127.0.0.1:${PORT1}
    ports: ["127.0.0.1:${PORT1}:${PORT1}"]
    volumes: [one:/data]
  two:
    <<: *broker
    command: >-
      --id=2 --replication-advertised=two:9093
      --client-listen=0.0.0.0:9092 --client-advertised=localhost:${PORT2}
    ports: ["127.0.0.1:${PORT2}:9092"]
    volumes: [two:/data]
  three:
    <<: *broker
    command: >-
      --id=3 --replication-advertised=three:9093
      --client-listen=0.0.0.0:19092 --client-advertised=127.0.0.1:${PORT3}
    ports: ["127.0.0.1:${PORT3}:19092"]
    volumes: [three:/data]
  store:
    image: ${IMAGE}
    entrypoint: /broker agent echo --port=7000 --data=/var/lib/store
    networks: [inner]
    volumes: [./store:/var/lib/store]

networks:
  inner:
  outer:

volumes:
  one:
  two:
  three:
