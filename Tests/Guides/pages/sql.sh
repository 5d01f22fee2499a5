# shellcheck shell=bash
start_member --data-dir default.etcd

before() {
    case $1 in
    sqlite3*default.etcd*) await_flush default.etcd ;;
    etcliteutl*)
        for number in {1..30}; do etclitectl put "/burst/$number" x; done
        kill_jobs
        ;;
    esac
}
