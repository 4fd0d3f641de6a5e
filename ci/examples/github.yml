name: consistency
on: { schedule: [{ cron: "17 2 * * *" }], workflow_dispatch: {} }
jobs:
  night:
    uses: OWNER/REPOSITORY/.github/workflows/broker.yml@vVERSION
    with:
      setup: docker compose up --detach --build
      flags: --compose compose.yaml
      hunt: 30m
      accepted: accepted.toml
