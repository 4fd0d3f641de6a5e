services:
  app:
    depends_on: { database: { condition: service_healthy } }
  database:
    image: ${IMAGE}
    command: [sh, -c, "echo yes >/shared/database; sleep 600"]
    init: true
    env_file: parts/stack.env
    networks: { default: { aliases: [db] } }
    volumes: ["shared:/shared"]
    healthcheck: { test: [CMD, cat, /shared/database], interval: 200ms, retries: 100 }
