# shellcheck shell=bash
start_etcd
put_keys
stop_member
