# shellcheck shell=bash
start_member --data-dir default.etcd

before() {
    case $1 in
    sqlite3*) await_flush default.etcd ;;
    *undelete*)
        delete_namespace
        await_end_of_burst
        ;;
    esac
}
