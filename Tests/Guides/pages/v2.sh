# shellcheck shell=bash
start_member --data-dir default.etcd
expect_failure node-2

before() { if [[ $1 == sqlite3* ]]; then ETCDCTL_API=3 await_flush default.etcd; fi; }
