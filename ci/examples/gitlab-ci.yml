consistency:
  image: rust:1
  rules: [{ if: $CI_PIPELINE_SOURCE == "schedule" }]
  parallel: 4
  timeout: 2h
  script:
    - cargo install --locked --git https://github.com/OWNER/REPOSITORY harness
    - harness hunt --for 30m --driver driver.toml --accepted accepted.toml --seed "${CI_PIPELINE_ID}000000" --shard auto
  artifacts: { when: always, paths: [results/], reports: { junit: results/junit.xml } }
