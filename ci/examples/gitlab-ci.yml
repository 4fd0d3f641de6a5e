# A nightly hunt on GitLab; see docs/ci.md. Add a pipeline schedule. The runner needs the shell
# executor, Docker and the harness. Each of the parallel jobs keeps its own last green build.
# List harness-state/ in .dockerignore.
consistency:
  rules: [{ if: $CI_PIPELINE_SOURCE == "schedule" }]
  parallel: 4
  timeout: 2h
  cache: { key: "harness-state-$CI_NODE_INDEX", paths: [harness-state/], when: always }
  script:
    - docker build --tag my-broker .
    - harness hunt --for 30m --target my-broker.toml --baseline last-green --state harness-state
      --label "$CI_COMMIT_SHA" --seed "${CI_PIPELINE_ID}000000" --shard auto
  artifacts: { when: always, paths: [results/], exclude: ["results/**/.broker-data/**/*"], reports: { junit: results/junit.xml } }
