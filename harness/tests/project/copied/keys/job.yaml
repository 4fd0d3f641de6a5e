services:
  app:
    depends_on: { migration: { condition: service_completed_successfully } }
  migration:
    image: ${IMAGE}
    command: [sh, -c, "sleep 0.5; echo once >>/shared/migrated"]
    volumes: ["shared:/shared"]
