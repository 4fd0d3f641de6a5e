name: consistency
on: { schedule: [{ cron: "17 2 * * *" }], workflow_dispatch: {} }
jobs:
  night:
    uses: OWNER/REPOSITORY/.github/workflows/broker.yml@vVERSION
    with:
      setup: docker build --tag my-broker .
      target: my-broker.toml
      hunt: 30m
