services:
  app:
    profiles: [main]
    depends_on: { tracing: { condition: service_started, required: false } }
  tracing:
    image: not-pulled
    profiles: [debug]
