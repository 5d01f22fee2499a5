# A part of release.yml: builds and tests the artifacts of one architecture.
name: Build a release

on:
  workflow_call:
    inputs:
      runner:
        type: string
        required: true
    outputs:
      digest:
        description: The SHA-256 of the file SHA256SUMS, and its path among the workflow's artifacts
        value: ${{ jobs.build.outputs.digest }}

permissions:
  contents: read

jobs:
  build:
    outputs:
      digest: ${{ steps.digest.outputs.digest }}
    runs-on: ${{ inputs.runner }}
    container:
      image: swift:6.3.1-bookworm
      # The image and the tests need namespaces, and an overlay cannot be stacked on the container's own.
      options: --privileged --init --volume /var/tmp
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$PWD"
      # Without a cache, which jobs that run third-party tools can write to.
      - run: tools/release --output .build/artifacts build
      - name: Check that the tag is the program's version
        run: ls .build/artifacts/etclite-"${GITHUB_REF_NAME#v}"-linux-*.tar.gz
      - id: digest
        run: echo "digest=$(sha256sum <.build/artifacts/SHA256SUMS | cut -d ' ' -f 1)  ${{ inputs.runner }}/SHA256SUMS" >>"$GITHUB_OUTPUT"
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ inputs.runner }}
          path: .build/artifacts
          include-hidden-files: true

  test:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        # Together they would exceed the time limit of a job.
        step: [test, test-sqlite, test-nghttp2, test-power-cuts, test-old-archive, test-accidents, test-benchmark, test-bad-days, soak, fuzz, simulate]
    runs-on: ${{ inputs.runner }}
    container:
      image: swift:6.3.1-bookworm
      options: --privileged --init --volume /var/tmp
    steps:
      - uses: actions/checkout@v4
        with:
          # The tests build the previous release.
          fetch-depth: 0
      - run: git config --global --add safe.directory '*'
      - name: Install the tools that the micromamba and cache actions need
        run: apt-get update && apt-get install -y --no-install-recommends bzip2 ca-certificates curl zstd
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: ./.github/actions/cache-build
        if: contains(fromJSON('["test", "test-sqlite", "test-nghttp2", "test-accidents", "soak"]'), matrix.step)
        with:
          name: unoptimized
      - uses: actions/download-artifact@v4
        with:
          name: ${{ inputs.runner }}
          path: .build/artifacts
      - run: tools/release --output .build/artifacts ${{ matrix.step }}
      - uses: actions/upload-artifact@v4
        if: always() && matrix.step == 'test-bad-days'
        with:
          name: bad-days-${{ inputs.runner }}
          path: |
            .build/bad-days/bad-days.*
            .build/bad-days/logs
          include-hidden-files: true
          overwrite: true
