# shellcheck shell=bash
start_member
etclitectl put /config/colour blue
printf '\x89PNG' | etclitectl put /config/logo
