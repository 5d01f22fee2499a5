# shellcheck shell=bash
corrupt_member
start_member --initial-corrupt-check
await grep 'healed from' /var/log/default
