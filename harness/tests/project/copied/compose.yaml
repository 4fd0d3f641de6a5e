# The base of the generated projects. Each file of keys/ adds to it.
services:
  kafka:
    extends: { file: parts/idle.yaml, service: idle }
    environment:
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092
  app:
    image: ${IMAGE}
    command: [sh, /probe.sh]
    networks: [default]
    depends_on: [kafka]
    volumes: ["./probe.sh:/probe.sh:ro", "shared:/seen/shared"]
volumes:
  shared:
