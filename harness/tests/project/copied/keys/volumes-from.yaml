services:
  app:
    volumes_from: ["holder:ro"]
  holder:
    extends: { file: parts/idle.yaml, service: idle }
    volumes: ["./parts:/seen/parts:ro"]
