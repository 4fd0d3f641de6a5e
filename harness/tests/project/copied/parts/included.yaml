services:
  included:
    extends: { file: idle.yaml, service: idle }
