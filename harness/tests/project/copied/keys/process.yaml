services:
  app:
    working_dir: /seen
    group_add: ["4321"]
    hostname: probe
    ulimits: { nofile: { soft: 1000, hard: 2000 } }
    tmpfs: [/seen/scratch]
