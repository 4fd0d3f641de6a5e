services:
  app:
    networks: { front: { ipv4_address: 10.249.250.9 } }
  hidden:
    image: ${IMAGE}
    command: [sleep, "600"]
    init: true
    networks: [back]
networks:
  front: { name: "${IMAGE}-front", ipam: { config: [{ subnet: 10.249.250.0/24 }] } }
  back: { internal: true }
