name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    container:
      image: swift:6.3-bookworm
      # The image and the tests need namespaces, and an overlay cannot be stacked on the container's own.
      options: --privileged --init --volume /var/tmp
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$PWD"
      # Without a cache, which jobs that run third-party tools can write to.
      - run: tools/release --output .build/artifacts build
      - name: Check that the tag is the program's version
        run: ls .build/artifacts/etclite-"${GITHUB_REF_NAME#v}"-linux-*.tar.gz
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: .build/artifacts
          include-hidden-files: true

  test:
    needs: draft
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        # Together they would exceed the time limit of a job.
        step: [test, test-sqlite, test-power-cuts, test-benchmark, test-bad-days, soak, fuzz, simulate]
    runs-on: ${{ matrix.runner }}
    container:
      image: swift:6.3-bookworm
      options: --privileged --init --volume /var/tmp
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$PWD"
      - name: Install the tools that the micromamba and cache actions need
        run: apt-get update && apt-get install -y --no-install-recommends bzip2 ca-certificates curl zstd
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: ./.github/actions/cache-build
        if: contains(fromJSON('["test", "test-sqlite", "soak"]'), matrix.step)
        with:
          name: unoptimized
      - uses: actions/download-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: .build/artifacts
      - run: tools/release --output .build/artifacts ${{ matrix.step }}
      - uses: actions/upload-artifact@v4
        if: always() && matrix.step == 'test-bad-days'
        with:
          name: bad-days-${{ matrix.runner }}
          path: |
            .build/bad-days/bad-days.*
            .build/bad-days/logs
          include-hidden-files: true
          overwrite: true

  # Before the tests, whose third-party tools could replace the workflow's artifacts, but cannot write to a release.
  draft:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
      - name: Attach the artifacts of both architectures to a draft
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          # Both have the same chart.
          sort --unique ./*/SHA256SUMS > SHA256SUMS
          for file in ./*/etclite*; do mv "$file" .; done
          sha256sum --check SHA256SUMS
          case $GITHUB_REF_NAME in *-*) candidate=true ;; *) candidate=false ;; esac
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --prerelease="$candidate" --notes 'See CHANGELOG.md.' SHA256SUMS etclite*

  publish:
    needs: test
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release edit "$GITHUB_REF_NAME" --draft=false
