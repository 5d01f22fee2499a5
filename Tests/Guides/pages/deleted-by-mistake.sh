# shellcheck shell=bash
start_member
delete_namespace
await_end_of_burst
