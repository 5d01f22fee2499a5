# shellcheck shell=bash
# The page starts its own member. Its cluster version must be in the log before the first write, so that the indexes are the same in each run.
before() { if [[ $1 == echo* ]]; then await prints '"etcdcluster":"3' curl "$ETCDCTL_ENDPOINTS/version"; fi; }
