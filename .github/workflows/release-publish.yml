# A part of release.yml: publishes the artifacts of the given architectures.
name: Publish a release

on:
  workflow_call:
    inputs:
      digests:
        description: One line for each architecture, from release-build.yml
        type: string
        required: true

jobs:
  publish:
    runs-on: ubuntu-24.04
    env:
      DIGESTS: ${{ inputs.digests }}
      GH_TOKEN: ${{ github.token }}
      REGISTRY: ghcr.io
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          pattern: ubuntu-*
          path: .build/downloads
      # The third-party tools of the tests could have replaced the workflow's artifacts, but not the output of another job.
      - name: Collect the files that were built
        working-directory: .build/downloads
        run: |
          sha256sum --check --strict <<<"$DIGESTS"
          mkdir ../artifacts
          while read -r _ list; do
            while read -r _ file; do cp "${list%/*}/$file" ../artifacts; done <"$list"
            cat "$list" >>../artifacts/SHA256SUMS
          done <<<"$DIGESTS"
          cd ../artifacts
          # All architectures have the same chart.
          sort --unique --output SHA256SUMS SHA256SUMS
          sha256sum --check SHA256SUMS
      - name: Push the image and the chart
        run: |
          buildah login --username "$GITHUB_ACTOR" --password-stdin "$REGISTRY" <<<"$GH_TOKEN"
          helm registry login --username "$GITHUB_ACTOR" --password-stdin "$REGISTRY" <<<"$GH_TOKEN"
          tools/packaging/push .build/artifacts "${GITHUB_REF_NAME#v}" "$REGISTRY/${GITHUB_REPOSITORY,,}"
      - name: Create the release, or add to it
        run: |
          case $GITHUB_REF_NAME in *-*) candidate=true ;; *) candidate=false ;; esac
          if gh release view "$GITHUB_REF_NAME"; then
            gh release upload "$GITHUB_REF_NAME" --clobber .build/artifacts/*
          else
            gh release create "$GITHUB_REF_NAME" --verify-tag --prerelease="$candidate" --notes 'See CHANGELOG.md.' .build/artifacts/*
          fi
