# shellcheck shell=bash
start_etcd

before() {
    case $1 in
    *' put '*) await prints '^1$' sqlite3 -readonly recording/member/tree.db 'select revision from v3_compaction' ;;
    *history*) await prints '^3$' sqlite3 -readonly recording/member/tree.db 'select revision from v3_compaction' ;;
    esac
}
