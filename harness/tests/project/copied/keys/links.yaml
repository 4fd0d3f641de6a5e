services:
  app:
    links: ["kafka:broker", "linked:store"]
  linked:
    extends: { file: parts/idle.yaml, service: idle }
