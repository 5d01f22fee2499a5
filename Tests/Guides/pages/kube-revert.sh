# shellcheck shell=bash
start_member

# Arguments: the field manager and the image.
put_deployment() {
    put_object deployments/shop/web apps/v1 Deployment ",\"managedFields\":[{\"manager\":\"$1\"}]" \
        ",\"spec\":{\"template\":{\"spec\":{\"containers\":[{\"name\":\"web\",\"image\":\"$2\"}]}}}"
}

put_deployment helm web:1
put_deployment kubectl-set web:2
