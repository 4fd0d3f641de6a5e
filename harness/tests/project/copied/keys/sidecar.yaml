services:
  app:
    environment: { AWAIT_SIDECAR: /seen/shared/sidecar }
  sidecar:
    image: ${IMAGE}
    command: [sh, -c, "echo yes >/shared/sidecar; sleep 600"]
    init: true
    network_mode: service:app
    volumes: ["shared:/shared"]
