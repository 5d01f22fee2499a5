name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    container:
      image: swift:6.3.1-bookworm
      # Some end-to-end tests mount small file systems and create network namespaces.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      - name: Install the tools that the micromamba and cache actions need
        run: apt-get update && apt-get install -y --no-install-recommends bzip2 ca-certificates curl zstd
      # micromamba provides Kubernetes and the S3 server.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: ./.github/actions/cache-build
        with:
          name: unoptimized
      - run: .ci/run
