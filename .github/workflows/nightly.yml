# Every nemesis for some minutes, each night with a seed of its own that can be run again: it is
# derived from the date, the commit and the nemesis. Hunts draw their own faults and settings.
name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  packages:
    # What users install, with the broker that is shipped: the runs below have nothing else.
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
      - uses: actions/cache@v5
        with:
          path: |
            ~/.cargo/registry
            target
          key: ${{ runner.os }}-packages-${{ hashFiles('Cargo.lock') }}
      - uses: mamba-org/setup-micromamba@v2
      - run: packaging/build
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: target/packages/harness-*.tar.gz
          retention-days: 30
  licenses:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
      - uses: mamba-org/setup-micromamba@v2
      - name: The licences of all dependencies must be allowed and listed
        run: |
          micromamba create -q -y -p "$RUNNER_TEMP/deny" -c conda-forge cargo-deny=0.19.0
          PATH=$RUNNER_TEMP/deny/bin:$PATH packaging/licenses.py --check
  nemesis:
    needs: packages
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        nemesis:
          [none, partition, kill, pause, delay-watermark, kill-followers, "partition,kill,pause", "reassign,kill", all, random]
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - name: Install
        run: |
          sudo tar -xzf harness-*.tar.gz -C /usr/local --strip-components 1
      # Otherwise `all` and `random` omit the disk faults.
      - name: Allow namespaces and disks
        run: |
          sudo apt-get update -q
          sudo apt-get install -q -y fuse3
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
          echo user_allow_other | sudo tee -a /etc/fuse.conf
      - name: Run
        env:
          NEMESIS: ${{ matrix.nemesis }}
        run: |
          digest=$(printf '%s %s %s' "$(date -u +%F)" "$GITHUB_SHA" "$NEMESIS" | sha256sum)
          seed=$((16#${digest:0:15}))
          harness --nemesis "$NEMESIS" --seed "$seed" --time 300
      - name: Name the artifact
        if: always()
        id: name
        env:
          NEMESIS: ${{ matrix.nemesis }}
        run: echo "name=run-${NEMESIS//,/-}" >> "$GITHUB_OUTPUT"
      - name: Keep report, history and verdict
        if: always()
        uses: actions/upload-artifact@v7
        with:
          name: ${{ steps.name.outputs.name }}
          path: |
            results/2*/
            results/series/
          overwrite: true
          retention-days: 30
  night:
    # The runs above on one page, beside those of earlier nights.
    needs: [packages, nemesis]
    if: ${{ !cancelled() && needs.packages.result == 'success' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - run: sudo tar -xzf harness-*.tar.gz -C /usr/local --strip-components 1 && mkdir results
      - uses: actions/download-artifact@v8
        with:
          pattern: run-*
          path: results
      - uses: actions/cache/restore@v5
        id: trends
        with:
          path: trends.jsonl
          key: night.trends-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: night.trends-
      - run: harness index results --trends trends.jsonl --fail-on any
      - uses: actions/cache/save@v5
        if: ${{ !cancelled() }}
        with:
          path: trends.jsonl
          key: ${{ steps.trends.outputs.cache-primary-key }}
      - uses: actions/upload-artifact@v7
        if: ${{ !cancelled() }}
        with:
          name: night
          path: |
            results/
            !results/**/history.jsonl
            trends.jsonl
          overwrite: true
          retention-days: 90
  simulated:
    # Whole brokers in simulated time, by the workflow that is offered to others.
    strategy:
      fail-fast: false
      matrix:
        include:
          - { durability: fsync, nemesis: all }
          - { durability: replicated, nemesis: "partition,kill,pause,lose-unsynced,torn-writes,disk-full" }
    uses: ./.github/workflows/broker.yml
    with:
      name: simulated-${{ matrix.durability }}
      flags: --runtime sim --durability ${{ matrix.durability }} --nemesis ${{ matrix.nemesis }}
      seeds: 4000
      fail-on: invalid,stalled,infrastructure,unknown
  hunt:
    # Each run draws its own faults and settings. No finding is accepted: any is a bug of the broker
    # or a false accusation.
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: simulated, flags: --runtime sim, time: 30m, shards: 4 }
          - { name: odd, flags: --runtime sim --odd all, time: 30m, shards: 2 }
          - { name: leaderless, flags: --runtime sim --odd leaderless --leaderless, time: 20m, shards: 1 }
          - { name: late-visibility, flags: --runtime sim --odd late-visibility --visibility-delay 350ms, time: 20m, shards: 1 }
          - { name: processes, flags: --runtime namespaces, time: 20m, shards: 2 }
    uses: ./.github/workflows/broker.yml
    with:
      name: hunt-${{ matrix.name }}
      flags: ${{ matrix.flags }}
      hunt: ${{ matrix.time }}
      shards: ${{ matrix.shards }}
  adapter:
    # A hunt through the protocol for client libraries, with the one adapter that has every feature.
    needs: packages
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - run: sudo tar -xzf harness-*.tar.gz -C /usr/local --strip-components 1
      - run: harness hunt --client-command "harness client" --for 20m
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: adapter
          path: |
            results/2*/
            results/series/
            results/coverage/
          retention-days: 30
  reports:
    # Pages in a browser, and files in the parsers and linters of build servers.
    needs: packages
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - name: Install
        run: |
          sudo tar -xzf harness-*.tar.gz -C /usr/local --strip-components 1
          go install github.com/rhysd/actionlint/cmd/actionlint@latest
          echo "$(go env GOPATH)/bin" >> "$GITHUB_PATH"
      - run: PROGRAMS=/usr/local/bin ci/check
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: screenshots
          path: target/ci-check/screenshots/
          retention-days: 30
  slow:
    # Long searches, other programs and other builds.
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    strategy:
      fail-fast: false
      matrix:
        part: [models, checker, simulation, gross, java, upgrade, installed, conform,
          conform-settings, applications, shop, libraries, reproductions, seeds, latency, error-codes,
          planted, compose]
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - if: matrix.part == 'libraries' || matrix.part == 'reproductions'
        uses: actions/setup-node@v4
        with:
          node-version: 24
      - if: matrix.part == 'compose' || matrix.part == 'installed'
        uses: mamba-org/setup-micromamba@v2
      - if: matrix.part == 'compose'
        run: sudo apt-get update -q && sudo apt-get install -q -y kcat
      - if: matrix.part == 'gross'
        run: sudo apt-get update -q && sudo apt-get install -q -y socat
      - run: ci/nightly ${{ matrix.part }}
  image:
    # The container image, and its commands in three shells. The runner has PowerShell.
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v6
      - run: sudo apt-get update -q && sudo apt-get install -q -y zsh
      - run: sudo ci/nightly image
  faults:
    # Every fault where the system tests take a sample, as an ordinary user, on Docker and Podman.
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env:
      ALL_FAULTS: "1"
    steps:
      - uses: actions/checkout@v6
      - name: Allow namespaces and disks
        run: |
          sudo apt-get update -q
          sudo apt-get install -q -y podman slirp4netns uidmap fuse3
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
          echo user_allow_other | sudo tee -a /etc/fuse.conf
      - uses: mamba-org/setup-micromamba@v2
      - run: ci/nightly faults
      - run: ci/rootless podman docker containers
  kubernetes:
    # Its nodes need cgroup v1, which hosted runners lack. The variable has the label of a runner
    # that runs as root, with the tools that the top of ci/kubernetes/cluster lists.
    if: vars.KUBERNETES_RUNNER != ''
    runs-on: ${{ vars.KUBERNETES_RUNNER }}
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v6
      - run: ci/nightly kubernetes
  odd:
    # Brokers that are odd and keep every promise: whoever accuses them is wrong.
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runtime: sim, seeds: 100 }
          - { runtime: docker, seeds: 2 }
    steps:
      - uses: actions/checkout@v6
      - name: Build the broker that is shipped
        if: matrix.runtime != 'sim'
        run: cargo build --release -p broker
      - name: No run may accuse them
        run: |
          digest=$(printf '%s %s odd' "$(date -u +%F)" "$GITHUB_SHA" | sha256sum)
          seed=$((16#${digest:0:12}))
          echo "seeds from $seed" >> "$GITHUB_STEP_SUMMARY"
          cargo run --release -p xtask -- matrix --odd all --runtime ${{ matrix.runtime }} \
            --seeds ${{ matrix.seeds }} --seed "$seed"
      - name: Keep the table, and the runs
        if: always()
        uses: actions/upload-artifact@v7
        with:
          name: odd-${{ matrix.runtime }}
          path: results/matrix/
          if-no-files-found: ignore
          retention-days: 30
  kafka:
    # Apache Kafka with safe settings is valid; with unsafe ones it must be caught.
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v6
      - name: Build its image
        run: |
          sudo apt-get update -q
          sudo apt-get install -q -y --no-install-recommends maven mmdebstrap debian-archive-keyring
          sudo targets/kafka/build-image.sh
      - name: Allow namespaces and disks
        run: |
          sudo apt-get update -q
          sudo apt-get install -q -y fuse3
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
          echo user_allow_other | sudo tee -a /etc/fuse.conf
      - name: Its tests
        run: ci/nightly kafka-tests
      - name: Safe settings
        run: |
          digest=$(printf '%s %s kafka' "$(date -u +%F)" "$GITHUB_SHA" | sha256sum)
          seed=$((16#${digest:0:15}))
          # `all` includes power losses, which Kafka survives only with fsync.
          for faults in "partition" "kill" "partition,kill --overlap" \
            "all --time 150 --durability fsync"; do
            read -ra flags <<< "$faults"
            cargo run -p harness -- --target kafka --nemesis "${flags[@]}" --seed "$seed"
          done
      - name: Unsafe settings must be caught within five seeds
        run: |
          unset GITHUB_ACTIONS # What is found here is no error of the job.
          for seed in 21 22 23 24 25; do
            code=0
            cargo run -p harness -- --target kafka --nemesis partition,kill --overlap \
              --min-insync-replicas 1 --broker-config unclean.leader.election.enable=true \
              --seed "$seed" || code=$?
            [ "$code" = 1 ] && exit 0
          done
          echo "::error::unclean elections were not caught in five seeds"
          exit 1
      # The file cannot accept every known bug, so only a hunt that cannot run fails the job.
      - name: Hunt with aimed faults
        run: |
          cargo run -p harness -- hunt --target kafka --for 30m --no-shrink --fail-on none \
            --accepted targets/kafka/known-bugs.toml
      - name: Keep what was found
        if: always()
        uses: actions/upload-artifact@v7
        with:
          name: kafka
          path: |
            results/2*/
            results/series/
            results/coverage/
          retention-days: 30
  kafka-bugs:
    # Published bugs of Apache Kafka must be found, and the releases that fix them must be valid.
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    strategy:
      fail-fast: false
      matrix:
        part: [kafka, kafka-fixes, tutorial]
    steps:
      - uses: actions/checkout@v6
      - uses: mamba-org/setup-micromamba@v2
      - name: Build the first image, and allow disks
        run: |
          sudo apt-get update -q
          sudo apt-get install -q -y --no-install-recommends maven mmdebstrap debian-archive-keyring fuse3
          echo user_allow_other | sudo tee -a /etc/fuse.conf
          sudo targets/kafka/build-image.sh
      - run: ci/nightly ${{ matrix.part }}
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: kafka-bugs-${{ matrix.part }}
          path: |
            results/2*/
            results/k*/2*/
          retention-days: 30
  object-store:
    # The manual's example with a real S3 server.
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
      - uses: mamba-org/setup-micromamba@v2
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: ci/nightly object-store
  disks:
    # The fault-injecting disk beside real file systems, and under real databases.
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        part: [disks, databases]
    steps:
      - uses: actions/checkout@v6
      - name: Install, and allow disks
        run: |
          sudo apt-get update -q
          sudo apt-get install -q -y fuse3 e2fsprogs xfsprogs postgresql etcd-server
          echo user_allow_other | sudo tee -a /etc/fuse.conf
      - run: ci/nightly ${{ matrix.part }}
  canary:
    # A night in which a seeded bug is not caught is a night in which green means nothing.
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        include:
          - { bug: hw-is-leo, nemesis: partition }
          - { bug: hw-sync-5s, nemesis: none }
          - { bug: acks-all-as-1, nemesis: partition }
          - { bug: no-truncate, nemesis: partition }
    steps:
      - uses: actions/checkout@v6
      - name: The seeded bug must be caught within five seeds
        run: |
          unset GITHUB_ACTIONS # What is found here is no error of the job.
          for seed in 1 2 3 4 5; do
            code=0
            cargo run -p harness -- --nemesis ${{ matrix.nemesis }} --seeded-bug ${{ matrix.bug }} \
              --seed "$seed" || code=$?
            [ "$code" = 1 ] && exit 0
          done
          echo "::error::${{ matrix.bug }} was not caught in five seeds"
          exit 1
      - name: Keep what was found
        if: always()
        uses: actions/upload-artifact@v7
        with:
          name: canary-${{ matrix.bug }}
          path: results/2*/
          retention-days: 30
