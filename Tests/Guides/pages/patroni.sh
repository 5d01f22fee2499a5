# shellcheck shell=bash
start_member --legacy-auth --bcrypt-cost 4
etclitectl user add root:secret
etclitectl user grant-role root root
etclitectl auth enable
export ETCDCTL_USER=root:secret

as_patroni() { ETCDCTL_USER=patroni:change-me etclitectl "$@"; }

# The writes of Patroni. `PatroniV3Tests` runs the real one with this role.
before() {
    case $1 in
    *history*)
        as_patroni put /service/demo/config '{"ttl":30}'
        as_patroni put /service/demo/leader db-1
        as_patroni del /service/demo/leader
        as_patroni put /service/demo/leader db-2
        ;;
    *revert*) as_patroni put /service/demo/config '{"ttl":3}' ;;
    esac
}
