# shellcheck shell=bash
start_member
