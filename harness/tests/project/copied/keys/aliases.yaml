services:
  kafka:
    container_name: ${IMAGE}-kafka
    networks: { default: { aliases: [log, fixed-kafka] } }
  app:
    extra_hosts: ["static:10.9.8.7"]
