# A hunt or a series against the caller's broker, on several machines, with one verdict: docs/ci.md.
name: broker
on:
  workflow_call:
    inputs:
      target:
        description: A target file, from which the harness starts the cluster.
        type: string
        default: ""
      compose:
        description: A compose file whose containers `setup` starts.
        type: string
        default: ""
      driver:
        description: A driver file, which controls an external cluster.
        type: string
        default: ""
      flags:
        description: Further flags of the harness, with spaces between them and none inside.
        type: string
        default: ""
      setup:
        description: Shell commands that build or start the broker, in the caller's checkout.
        type: string
        default: ""
      hunt:
        description: How long each shard hunts, such as 30m, up to 4h30m. If empty, the shards run a series.
        type: string
        default: ""
      accepted:
        description: A TOML file of known findings, which do not fail a hunt.
        type: string
        default: ""
      baseline:
        description: The values of --baseline, with spaces between them, for a hunt with a target. If empty, every finding counts.
        type: string
        default: last-green
      seeds:
        description: Runs in all of a series. A hunt ignores it.
        type: number
        default: 20
      shards:
        description: Machines that share the runs. With `driver` or `kubeconfig`, there is only one.
        type: number
        default: 4
      fail-on:
        description: What turns the workflow red.
        type: string
        default: any
      name:
        description: Tells artifacts and trends apart where a workflow calls this one twice.
        type: string
        default: consistency
      registry:
        description: The container registry for registry-username and registry-password.
        type: string
        default: ghcr.io
    secrets:
      client-config:
        description: The text of a client.properties, for --client-config-file.
        required: false
      registry-username:
        description: The user name at the container registry.
        required: false
      registry-password:
        description: The password or token at the container registry.
        required: false
      kubeconfig:
        description: The text of a kubeconfig, for a driver that runs kubectl.
        required: false
      checkout-token:
        description: A token that can read the repository of this workflow, if that is private.
        required: false
permissions:
  contents: read
jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    outputs:
      seed: ${{ steps.plan.outputs.seed }}
      shards: ${{ steps.plan.outputs.shards }}
      shard-count: ${{ steps.plan.outputs.shard-count }}
    steps:
      - name: Check the inputs of a hunt
        if: inputs.hunt != '' || inputs.accepted != ''
        env:
          HUNT: ${{ inputs.hunt }}
        # A shard is stopped after five hours, and needs time to start and to finish its last run.
        run: |
          if [ -z "$HUNT" ]; then
            echo "::error::the input accepted needs the input hunt"
            exit 64
          fi
          seconds=0
          if [[ $HUNT =~ ^(([0-9]{1,6})h)?(([0-9]{1,6})m)?(([0-9]{1,6})s)?$ ]]; then
            seconds=$((10#0${BASH_REMATCH[2]} * 3600 + 10#0${BASH_REMATCH[4]} * 60 + 10#0${BASH_REMATCH[6]}))
          fi
          if ((seconds == 0 || seconds > 270 * 60)); then
            echo "::error::hunt must be a time such as 90s, 30m or 1h30m, up to 4h30m; for more, add shards"
            exit 64
          fi
      # The harness of the commit that this file is of.
      - uses: actions/checkout@v6
        with:
          repository: ${{ job.workflow_repository }}
          ref: ${{ job.workflow_sha }}
          token: ${{ secrets.checkout-token || github.token }}
          persist-credentials: false
      - uses: actions/cache@v5
        id: built
        with:
          path: target/release/harness
          key: harness-${{ runner.os }}-${{ runner.arch }}-${{ job.workflow_sha }}
      - name: Fetch a release's package, or compile any other commit
        if: steps.built.outputs.cache-hit != 'true'
        env:
          GH_TOKEN: ${{ secrets.checkout-token || github.token }}
          GH_REPO: ${{ job.workflow_repository }}
          WORKFLOW: ${{ job.workflow_ref }}
        run: |
          if [[ $WORKFLOW == *@refs/tags/v* ]] &&
            gh release download "${WORKFLOW#*@refs/tags/}" --pattern "harness-*-linux-$(uname -m).tar.gz"; then
            mkdir -p target/release
            tar -xzf harness-*.tar.gz -C target/release --strip-components 2 --wildcards '*/bin/harness'
          else
            cargo build --locked --release -p harness && strip --strip-debug target/release/harness
          fi
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ inputs.name }}.program
          path: target/release/harness
          overwrite: true
          retention-days: 7
      - name: Other seeds each night, the same when a job is run again
        id: plan
        env:
          # A hunt's number of runs is not known in advance, but is far below a billion.
          SEEDS: ${{ inputs.hunt != '' && '1000000000' || inputs.seeds }}
          # On a shared cluster, each shard would suffer faults that its history does not record.
          SHARDS: ${{ (inputs.driver != '' || secrets.kubeconfig != '') && 1 || inputs.shards }}
        run: |
          {
            echo "seed=$((GITHUB_RUN_NUMBER * SEEDS))"
            echo "shards=[$(seq -s, "$SHARDS")]"
            echo "shard-count=$SHARDS"
          } >> "$GITHUB_OUTPUT"
  shard:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 330
    strategy:
      fail-fast: false
      matrix:
        shard: ${{ fromJSON(needs.build.outputs.shards) }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: ${{ inputs.name }}.program
          path: ${{ runner.temp }}
      - run: sudo install "$RUNNER_TEMP/harness" /usr/local/bin/
      - name: Allow namespaces and disks
        run: |
          sudo apt-get update -q
          sudo apt-get install -q -y fuse3
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
          echo user_allow_other | sudo tee -a /etc/fuse.conf
      - name: Install the secrets
        env:
          CLIENT_CONFIG: ${{ secrets.client-config }}
          KUBE_CONFIG: ${{ secrets.kubeconfig }}
          REGISTRY: ${{ inputs.registry }}
          REGISTRY_USERNAME: ${{ secrets.registry-username }}
          REGISTRY_PASSWORD: ${{ secrets.registry-password }}
        run: |
          umask 077
          if [ -n "$CLIENT_CONFIG" ]; then
            printf '%s\n' "$CLIENT_CONFIG" > "$RUNNER_TEMP/client.properties"
            echo "HARNESS_CLIENT_CONFIG_FILE=$RUNNER_TEMP/client.properties" >> "$GITHUB_ENV"
          fi
          if [ -n "$KUBE_CONFIG" ]; then
            printf '%s\n' "$KUBE_CONFIG" > "$RUNNER_TEMP/kubeconfig"
            echo "KUBECONFIG=$RUNNER_TEMP/kubeconfig" >> "$GITHUB_ENV"
          fi
          if [ -n "$REGISTRY_PASSWORD" ]; then
            printf '%s' "$REGISTRY_PASSWORD" |
              docker login --username "$REGISTRY_USERNAME" --password-stdin "$REGISTRY"
          fi
      - name: Set the broker up
        env:
          SETUP: ${{ inputs.setup }}
        run: bash -eo pipefail -c "$SETUP"
      - uses: actions/cache/restore@v5
        id: state
        if: inputs.hunt != '' && inputs.target != '' && inputs.baseline != ''
        with:
          path: harness-state
          key: ${{ inputs.name }}.state-${{ matrix.shard }}-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: ${{ inputs.name }}.state-${{ matrix.shard }}-
      - name: Run
        timeout-minutes: 300
        env:
          TARGET: ${{ inputs.target }}
          COMPOSE: ${{ inputs.compose }}
          DRIVER: ${{ inputs.driver }}
          FLAGS: ${{ inputs.flags }}
          HUNT: ${{ inputs.hunt }}
          ACCEPTED: ${{ inputs.accepted }}
          BASELINE: ${{ steps.state.outcome == 'success' && inputs.baseline || '' }}
          SEED: ${{ needs.build.outputs.seed }}
          SEEDS: ${{ inputs.seeds }}
          SHARD: ${{ matrix.shard }}/${{ needs.build.outputs.shard-count }}
          # Its place in the final artifact, so that printed commands work where that is unpacked.
          OUT: results/${{ inputs.name }}.shard-${{ matrix.shard }}
        # The next job tells of all shards at once, and is the one that turns red.
        run: |
          read -ra flags <<< "${FLAGS//$'\n'/ }"
          flags+=(${TARGET:+"--target=$TARGET"} ${COMPOSE:+"--compose=$COMPOSE"} ${DRIVER:+"--driver=$DRIVER"})
          if [ -n "$HUNT" ]; then
            flags=(hunt "${flags[@]}" "--for=$HUNT" ${ACCEPTED:+"--accepted=$ACCEPTED"})
            read -ra baseline <<< "$BASELINE"
            flags+=("${baseline[@]/#/--baseline=}" ${BASELINE:+--state=harness-state})
          else
            flags+=(--seeds "$SEEDS")
          fi
          GITHUB_STEP_SUMMARY=/dev/null harness "${flags[@]}" --seed "$SEED" --label "$GITHUB_SHA" \
            --shard "$SHARD" --fail-on none --out "$OUT"
      - uses: actions/cache/save@v5
        if: always() && steps.state.outcome == 'success'
        with:
          path: harness-state
          key: ${{ steps.state.outputs.cache-primary-key }}
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: ${{ inputs.name }}.shard-${{ matrix.shard }}
          # The wildcard keeps the shard's folder in the artifact. A download would not create that
          # folder for a single shard.
          path: |
            results/${{ inputs.name }}.shard-*/2*/
            results/${{ inputs.name }}.shard-*/series/
            results/${{ inputs.name }}.shard-*/coverage/
          overwrite: true
          retention-days: 7
  verdict:
    needs: [build, shard]
    if: ${{ !cancelled() && needs.build.result == 'success' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: ${{ inputs.name }}.program
      - run: sudo install harness /usr/local/bin/ && mkdir results
      - uses: actions/download-artifact@v8
        with:
          pattern: ${{ inputs.name }}.shard-*
          merge-multiple: true
          path: results
      - uses: actions/cache/restore@v5
        id: trends
        with:
          path: trends.jsonl
          key: ${{ inputs.name }}.trends-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: ${{ inputs.name }}.trends-
      - name: Put the shards together
        env:
          FAIL_ON: ${{ inputs.fail-on }}
        run: harness index results --trends trends.jsonl --fail-on "$FAIL_ON"
      # By itself a cache is saved in green nights alone.
      - uses: actions/cache/save@v5
        if: ${{ !cancelled() }}
        with:
          path: trends.jsonl
          key: ${{ steps.trends.outputs.cache-primary-key }}
      - uses: actions/upload-artifact@v7
        if: ${{ !cancelled() }}
        with:
          name: ${{ inputs.name }}
          path: |
            results/
            trends.jsonl
          overwrite: true
          retention-days: 30
