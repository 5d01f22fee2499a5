# shellcheck shell=bash
start_member
expect_failure put
