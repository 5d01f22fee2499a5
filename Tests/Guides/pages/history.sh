# shellcheck shell=bash
start_member

before() {
    case $1 in
    *'kube history'*)
        put_object deployments/shop/web apps/v1 Deployment '' ',"spec":{"replicas":2}'
        put_object deployments/shop/web apps/v1 Deployment '' ',"spec":{"replicas":5}'
        ;;
    etcliteutl*) await_flush /var/lib/etclite ;;
    esac
}
