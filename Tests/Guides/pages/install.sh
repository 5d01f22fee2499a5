# shellcheck shell=bash
# The programs are on the path, and no member runs.
