# A nightly hunt on GitLab; see docs/ci.md. Add a pipeline schedule. The jobs run at the same time,
# so remove `parallel` and `--shard` if they would share the driver's cluster. The image must have
# the programs that your driver calls; if it lacks one, build an image on top of it.
consistency:
  image: { name: "ghcr.io/OWNER/REPOSITORY:VERSION", entrypoint: [""] }
  rules: [{ if: $CI_PIPELINE_SOURCE == "schedule" }]
  parallel: 4    # Only if each job has a cluster of its own.
  timeout: 2h
  script:
    - harness hunt --for 30m --driver driver.toml --accepted accepted.toml --seed "${CI_PIPELINE_ID}000000" --shard auto
  artifacts: { when: always, paths: [results/], exclude: ["results/**/.broker-data/**/*"], reports: { junit: results/junit.xml } }
