# Runs the gate. The image has no micromamba, so the tests that need a peer from conda-forge are skipped.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call: # release.yml runs the gate too

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: golang:1.27-bookworm
      # The tests need a process that reaps orphans, and Chromium needs shared memory. Many tests create network
      # and mount namespaces, and strongSwan opens /dev/net/tun. Docker's defaults allow neither.
      options: --privileged --init --shm-size 1g
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 26
      # Tests that cannot create namespaces are skipped, so the gate alone would not notice.
      - run: unshare --net --mount --pid --fork --mount-proc true
      # The workspace and HOME belong to the runner's user. As root, Quorate writes nothing below such a directory.
      - run: cp -R "$GITHUB_WORKSPACE" /src
      - run: HOME=/root /src/.ci/run
