# shellcheck shell=bash
# The writes of `helm install` and `helm uninstall`. KubernetesAccidentTests has the real Helm and the real controllers.
owner() { echo ",\"ownerReferences\":[{\"apiVersion\":\"apps/v1\",\"kind\":\"$1\",\"name\":\"${2##*/}\",\"uid\":\"$2\",\"controller\":true}]"; }

put_pod() {
    put_object "pods/shop/web-5bf67-$1" v1 Pod "$(owner ReplicaSet replicasets/shop/web-5bf67)" \
        ',"status":{"phase":"Running","conditions":[{"type":"Ready","status":"True"}]}'
}

start_member
replicas=',"spec":{"replicas":1},"status":{"replicas":1,"readyReplicas":1}'
put_object namespaces/shop v1 Namespace
put_object secrets/shop/sh.helm.release.v1.shop.v1 v1 Secret ',"labels":{"owner":"helm","name":"shop","status":"deployed"}'
put_object configmaps/shop/settings v1 ConfigMap
put_object deployments/shop/web apps/v1 Deployment '' "$replicas"
put_object replicasets/shop/web-5bf67 apps/v1 ReplicaSet "$(owner Deployment deployments/shop/web)" "$replicas"
put_pod c76sb
for kind in deployments configmaps secrets replicasets pods; do etclitectl del --prefix /registry/$kind/; done
await_end_of_burst

# The ReplicaSet controller.
{
    await prints web etclitectl get --prefix /registry/replicasets/
    put_pod xq925
} &

# Arguments: the field manager and the image.
put_deployment() {
    put_object deployments/shop/web apps/v1 Deployment ",\"managedFields\":[{\"manager\":\"$1\"}]" \
        ",\"spec\":{\"template\":{\"spec\":{\"containers\":[{\"name\":\"web\",\"image\":\"$2\"}]}}}"
}

# The examples of a bad change have a store of their own, without the deletions.
before() {
    case $1 in
    *'kube changed'*)
        stop_member
        rm -r /var/lib/etclite
        start_member
        put_deployment helm web:1
        put_deployment kubectl-set web:2
        ;;
    esac
}
