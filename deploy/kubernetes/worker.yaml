# The workers of an application `shop`, for the Helm release `mq` in the namespace `queues`.
# The section "Kubernetes" of docs/workers/running.md creates the Secret, and says what to replace.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop-worker
spec:
  # KEDA sets `replicas`. Without KEDA, set it here and delete the other two objects.
  strategy:
    # An old worker stops only after a new one is ready, so code that cannot start stops no work.
    rollingUpdate: {maxSurge: 25%, maxUnavailable: 0}
  selector:
    matchLabels: {app.kubernetes.io/name: shop-worker}
  template:
    metadata:
      labels: {app.kubernetes.io/name: shop-worker}
    spec:
      # This must exceed --drain-secs, so that the worker can hand back its unfinished tasks.
      terminationGracePeriodSeconds: 330
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        runAsGroup: 65534
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: worker
          image: registry.example.com/shop:1.4.2
          # Set --processes, because the default does not follow the pod's CPU request.
          command:
            - bessemer
            - worker
            - shop.tasks
            - --app=shop
            - --processes=4
            - --drain-secs=300
            # In KiB. A process is replaced above 400 MiB, so that four stay below the memory limit.
            - --max-memory-per-child=409600
          env:
            # The image has no git history, so this names the version. Change it with the image.
            - {name: BESSEMER_RELEASE, value: "1.4.2"}
            - {name: BESSEMER_URL, value: "https://mq.queues.svc:8080"}
            - {name: BESSEMER_PROJECT, value: "PROJECT_ID"}
            - name: BESSEMER_TOKEN
              valueFrom:
                secretKeyRef: {name: shop-worker, key: token}
            - {name: BESSEMER_CA_FILE, value: /etc/bessemer/ca.pem}
            - {name: BESSEMER_OPS_LISTEN, value: "0.0.0.0:9090"}
          ports:
            - {name: ops, containerPort: 9090}
          # The worker is ready once it has imported the application and holds a lease.
          readinessProbe:
            httpGet: {path: /readyz, port: ops}
            periodSeconds: 5
            timeoutSeconds: 5
          # Do not use /readyz here: a restart during an outage of the cluster would kill the tasks.
          livenessProbe:
            httpGet: {path: /livez, port: ops}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: {cpu: "1", memory: 1Gi}
            # At this limit, the kernel kills the whole container with all its tasks, and those
            # with at_most_once fail. Leave room for the peaks of tasks that run at the same time.
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: ca, mountPath: /etc/bessemer, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: ca
          secret:
            secretName: shop-worker
            items: [{key: ca.pem, path: ca.pem}]
        # It outlasts a restart of the container, so the tasks of a killed worker run again at once.
        - {name: tmp, emptyDir: {}}
---
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: shop-worker
spec:
  secretTargetRef:
    - {parameter: token, name: shop-worker, key: token}
    # KEDA 2.18 and later ignore this CA with a bearer token. Also mount ca.pem in the directory
    # /custom/ca of keda-operator, or nothing scales.
    - {parameter: ca, name: shop-worker, key: ca.pem}
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: shop-worker
spec:
  scaleTargetRef: {name: shop-worker}
  # 0 also works, but only a running worker registers the functions and schedules of a release.
  minReplicaCount: 1
  maxReplicaCount: 20
  pollingInterval: 10
  # The first setting delays the step to zero, and the second delays every other step down.
  cooldownPeriod: 300
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        scaleDown: {stabilizationWindowSeconds: 300}
  triggers:
    - type: metrics-api
      metricType: AverageValue
      metadata:
        url: https://mq.queues.svc:8080/v1/projects/PROJECT_ID/worker-pools/default/demand
        valueLocation: demand_slots
        # This is the value of --processes.
        targetValue: "4"
        authMode: bearer
      authenticationRef: {name: shop-worker}
