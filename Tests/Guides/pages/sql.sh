# shellcheck shell=bash
start_member --data-dir default.etcd

before() { if [[ $1 == sqlite3* ]]; then await_flush default.etcd; fi; }
