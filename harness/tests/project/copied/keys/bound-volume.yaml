services:
  app:
    volumes: ["rules:/seen/rules:ro"]
volumes:
  rules:
    driver_opts: { type: none, o: bind, device: "${HERE}/rules" }
