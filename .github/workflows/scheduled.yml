# The tests that are too slow for every change: those that need an optimized build, and all tests at their full sizes.
name: Scheduled

on:
  schedule:
    - cron: '17 3 * * 1,4'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        build: [optimized, tsan, soak]
    runs-on: ubuntu-latest
    timeout-minutes: 240
    container:
      image: swift:6.3.1-bookworm
      # Some end-to-end tests mount small file systems and create network namespaces.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      - name: Install the tools that the micromamba and cache actions need
        run: apt-get update && apt-get install -y --no-install-recommends bzip2 ca-certificates curl zstd
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # The tests themselves are unoptimized.
      - uses: ./.github/actions/cache-build
        with:
          name: unoptimized
      - if: matrix.build != 'soak'
        uses: ./.github/actions/cache-build
        with:
          name: ${{ matrix.build }}
      - if: matrix.build == 'soak'
        run: WANT_CLIENTS=1 tools/soak tests
      - if: matrix.build == 'tsan'
        run: tools/test --tsan
      - if: matrix.build == 'optimized'
        run: WANT_CLIENTS=1 ETCLITE_EXPECTED_SKIPS=.ci/expected-skips tools/test --optimized
      - if: matrix.build == 'optimized'
        name: Run the conformance kits, and the model checks at full size with a new seed
        run: |
          export ETCLITE_BIN="$PWD/.build/optimized/release/programs"
          Tests/Conformance/run
          Tests/Models/linearizability.py --seed "$GITHUB_RUN_NUMBER"
          Tests/Models/recovery.py --seed "$GITHUB_RUN_NUMBER"
          Tests/Models/large_deletions.py --seed "$GITHUB_RUN_NUMBER"
          Tests/Models/point_in_time.py
          Tests/Models/status_prediction.py --rounds 16
