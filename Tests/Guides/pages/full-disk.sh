# shellcheck shell=bash
start_member_on_full_disk
expect_failure etclitectl
