# A nightly hunt on a service of your Compose project; see docs/ci.md and docs/applications.md.
name: application
on: { schedule: [{ cron: "17 2 * * *" }], workflow_dispatch: {} }
jobs:
  hunt:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      - run: docker compose pull --ignore-buildable && docker compose build
      - run: >-
          docker run --rm --user 0 -v "${PWD}:/work" -v /var/run/docker.sock:/var/run/docker.sock
          ghcr.io/OWNER/REPOSITORY:VERSION hunt --application application.toml --for 20m
      - uses: actions/upload-artifact@v7
        if: always()
        with: { name: results, path: results/ }
