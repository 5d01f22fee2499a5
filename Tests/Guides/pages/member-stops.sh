# shellcheck shell=bash
corrupt_member
expect_failure verify
