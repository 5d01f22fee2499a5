# shellcheck shell=bash
expect_failure etclite
