name: ci
on:
  push:
  pull_request:
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v6
      - uses: actions/cache@v5
        with:
          path: |
            ~/.cargo/registry
            target
          key: ${{ runner.os }}-${{ hashFiles('Cargo.lock') }}
      # It installs cargo-nextest, which would otherwise be compiled.
      - uses: mamba-org/setup-micromamba@v2
      - name: Allow namespaces and disks
        run: |
          sudo apt-get update -q
          sudo apt-get install -q -y fuse3
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
          echo user_allow_other | sudo tee -a /etc/fuse.conf
      # Runs that tests make fail on purpose, and are no annotations of this job.
      - run: env -u GITHUB_ACTIONS bash .ci/run
