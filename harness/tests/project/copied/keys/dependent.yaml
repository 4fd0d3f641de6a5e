services:
  app:
    environment: { AWAIT_DEPENDENT: /seen/shared/dependent }
    healthcheck: { test: [CMD, sh, -c, ":"], interval: 200ms }
  dependent:
    extends: { file: parts/idle.yaml, service: idle }
    command: [sh, -c, "echo yes >/shared/dependent; sleep 600"]
    volumes: ["shared:/shared"]
    depends_on: { app: { condition: service_healthy } }
