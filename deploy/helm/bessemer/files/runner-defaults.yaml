# The values of each pool in `runners`, with their defaults. A value replaces its default whole.

# Required. The image in which the runner and its tasks run, with a tag or digest.
image: ""
imagePullPolicy: IfNotPresent
# Concurrent tasks in each pod.
slots: 4
# Number of pods, unless `keda` is set.
replicas: 1
# Scales the pool with KEDA: {max: 20}, and optionally min (0) and scaleInAfterSeconds (300).
keda: {}
# Time that a terminating pod has to finish its tasks. The rest then restart on other runners.
drainSeconds: 3600
# The API, under a name in the nodes' certificates. Default: https://RELEASE.NAMESPACE.svc:8080.
url: ""
# More runner configuration keys.
config: {}

# For the runner and all of its tasks together.
resources:
  requests:
    cpu: "1"
    memory: 4Gi
  limits:
    memory: 4Gi

# Default: that of the nodes.
podSecurityContext: {}
readOnlyRootFilesystem: true
# Default: an account without permissions. Tasks can use whatever it and the volumes give the pod.
serviceAccountName: ""
volumes: []
volumeMounts: []
runtimeClassName: ""
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
podAnnotations: {}
podLabels: {}
