name: Cache a build
description: >
  Keeps a directory of SwiftPM between runs. That saves the libraries; a checkout gives our own files new times, so they are
  compiled again. Install zstd first: the cache is looked up by its compression, and the tests would install it before it is saved.

inputs:
  name:
    description: The directory below .build
    required: true

runs:
  using: composite
  steps:
    - id: toolchain
      shell: bash
      run: echo "hash=$(swift --version 2>&1 | sha256sum | cut -c 1-16)" >>"$GITHUB_OUTPUT"
    - uses: actions/cache@v4
      with:
        path: .build/${{ inputs.name }}
        key: ${{ inputs.name }}-${{ steps.toolchain.outputs.hash }}-${{ hashFiles('Package.swift', 'tools/setup', 'tools/test') }}
        restore-keys: ${{ inputs.name }}-${{ steps.toolchain.outputs.hash }}-
