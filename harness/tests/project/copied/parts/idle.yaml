services:
  idle:
    image: ${IMAGE}
    command: [sleep, "600"]
    init: true
    networks: [default]
