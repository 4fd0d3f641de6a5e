# A service that keeps each customer's latest address in PostgreSQL, as it is deployed.
services:
  kafka:
    image: apache/kafka:4.1.0
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1

  postgres:
    build: { context: ., target: postgres, args: [BASE] }
    image: shop-postgres
    volumes: [customers:/var/lib/postgresql]
    healthcheck:
      test: [CMD, pg_isready, --host=127.0.0.1]
      interval: 1s
      retries: 60

  customers:
    build: { context: ., target: customers, args: [BASE] }
    image: shop-customers
    restart: on-failure
    depends_on:
      kafka: { condition: service_started }
      postgres: { condition: service_healthy }
    environment:
      KAFKA_BOOTSTRAP_SERVERS: kafka:9092
      DATABASE_URL: postgresql://postgres@postgres/postgres
      BUG: ${BUG:-none}

volumes:
  customers:
