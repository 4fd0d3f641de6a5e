services:
  app:
    depends_on: [replicas]
  replicas:
    extends: { file: parts/idle.yaml, service: idle }
    deploy: { replicas: 2 }
