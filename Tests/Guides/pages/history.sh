# shellcheck shell=bash
start_member

before() {
    case $1 in
    etcliteutl*) await_flush /var/lib/etclite ;;
    esac
}
