# A hunt on a cluster that needs credentials; see docs/ci.md.
name: consistency
on: workflow_dispatch
jobs:
  night:
    uses: OWNER/REPOSITORY/.github/workflows/broker.yml@vVERSION
    with: { driver: driver.toml, flags: --nemesis kill, hunt: 30m }
    secrets:
      client-config: ${{ secrets.KAFKA_CLIENT_PROPERTIES }}
      kubeconfig: ${{ secrets.KUBECONFIG }}
