# shellcheck shell=bash
start_member
put_keys
