consistency:
  image: { name: "ghcr.io/OWNER/REPOSITORY:VERSION", entrypoint: [""] }
  rules: [{ if: $CI_PIPELINE_SOURCE == "schedule" }]
  parallel: 4    # Only if each job has a cluster of its own.
  timeout: 2h
  script:
    - harness hunt --for 30m --driver driver.toml --accepted accepted.toml --seed "${CI_PIPELINE_ID}000000" --shard auto
  artifacts: { when: always, paths: [results/], reports: { junit: results/junit.xml } }
