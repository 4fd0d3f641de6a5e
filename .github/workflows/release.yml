# For a tag such as v0.1.2: builds the packages of both architectures, tries and pushes the image,
# and attaches the packages to a draft of the release.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: write
  packages: write
jobs:
  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v6
      - name: The tag must be the version, and have an entry in the changelog
        run: |
          version=${GITHUB_REF_NAME#v}
          grep -Fx "version = \"$version\"" Cargo.toml
          grep -Fx "## $version" CHANGELOG.md
      - uses: mamba-org/setup-micromamba@v2
      - name: The licences of all dependencies must be allowed and listed
        run: |
          micromamba create -q -y -p "$RUNNER_TEMP/deny" -c conda-forge cargo-deny=0.19.0
          PATH=$RUNNER_TEMP/deny/bin:$PATH packaging/licenses.py --check
      - name: Build the packages, and run what they install
        run: |
          sudo apt-get update -q
          sudo apt-get install -q -y qemu-user-static
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
          RELEASE_FOR=amd64 ci/installed tar deb
          packaging/build --for arm64
      - uses: docker/setup-buildx-action@v3
      - name: Each image must start, and give a verdict
        run: |
          for architecture in amd64 arm64; do
            docker buildx build --load --platform "linux/$architecture" --build-arg PACKAGES=given \
              -t "harness:$architecture" -f packaging/harness.Dockerfile .
            docker run --rm --platform "linux/$architecture" "harness:$architecture" \
              --runtime sim --nemesis partition --seed 1
            docker run --rm --platform "linux/$architecture" --entrypoint docker \
              "harness:$architecture" compose version
          done
          docker tag harness:amd64 harness
          sudo ci/container-image first target compose refusals
      # The builder has the layers that were tried.
      - name: Push one image for both architectures
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          printf '%s' "$GH_TOKEN" | docker login --username "$GITHUB_ACTOR" --password-stdin ghcr.io
          docker buildx build --push --platform linux/amd64,linux/arm64 --build-arg PACKAGES=given \
            -t "ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}" -f packaging/harness.Dockerfile .
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          gh release create "$GITHUB_REF_NAME" --draft --title "kafka-log-harness ${GITHUB_REF_NAME#v}" \
            --notes "See [the changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)." \
            target/packages/*.tar.gz target/packages/*.deb
