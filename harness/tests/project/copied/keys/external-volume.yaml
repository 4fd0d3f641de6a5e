services:
  app:
    volumes: ["outside:/seen/outside:ro"]
volumes:
  outside: { external: true, name: "${IMAGE}" }
