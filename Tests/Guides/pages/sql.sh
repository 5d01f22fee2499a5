# shellcheck shell=bash disable=SC2154 # common.sh sets `member`.
start_member --data-dir default.etcd
etclitectl put /config/colour blue
etclitectl put /config/size large
etclitectl put /config/motto 'keep it simple'
etclitectl put /config/owner alice
etclitectl del /config/owner
etclitectl put /config/colour green
await_flush default.etcd

before() {
    case $1 in
    'etcliteutl backup'*)
        for number in {1..30}; do etclitectl put "/burst/$number" x; done
        # Otherwise the shell would report the kill in the output of some command.
        disown -a
        kill -KILL "$member"
        await prints 'not running' etcliteutl status default.etcd
        ;;
    esac
}
