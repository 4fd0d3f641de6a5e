services:
  app:
    build:
      context: parts
      additional_contexts: { base: "docker-image://${IMAGE}" }
