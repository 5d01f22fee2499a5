name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  amd64:
    uses: ./.github/workflows/release-build.yml
    with:
      runner: ubuntu-24.04

  arm64:
    uses: ./.github/workflows/release-build.yml
    with:
      runner: ubuntu-24.04-arm

  publish:
    needs: amd64
    permissions:
      contents: write
      packages: write
    uses: ./.github/workflows/release-publish.yml
    with:
      digests: ${{ needs.amd64.outputs.digest }}

  add-arm64:
    needs: [amd64, arm64, publish]
    permissions:
      contents: write
      packages: write
    uses: ./.github/workflows/release-publish.yml
    with:
      digests: |-
        ${{ needs.amd64.outputs.digest }}
        ${{ needs.arm64.outputs.digest }}
