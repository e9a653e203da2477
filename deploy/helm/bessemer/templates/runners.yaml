{{- if .Values.runners }}
# Not the nodes' account, which may have access to the backups.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Release.Name }}-runner
  labels: {{- include "bessemer.labels" . | nindent 4 }}
automountServiceAccountToken: false
{{- end }}
{{- range $name, $pool := include "bessemer.pools" . | fromJson }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $pool.name }}
  labels: {{- include "bessemer.labels" $ | nindent 4 }}
spec:
  {{- if not $pool.keda }}
  replicas: {{ $pool.replicas }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "bessemer.runnerSelector" $ | nindent 6 }}
      app.kubernetes.io/component: {{ quote $name }}
  template:
    metadata:
      labels:
        {{- include "bessemer.runnerSelector" $ | nindent 8 }}
        app.kubernetes.io/component: {{ quote $name }}
        {{- with $pool.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with $pool.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ $pool.serviceAccountName | default (printf "%s-runner" $.Release.Name) | quote }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The pause container then reaps orphaned processes.
      shareProcessNamespace: true
      {{- /* After its drain, a runner stops the remaining tasks and reports them. */}}
      terminationGracePeriodSeconds: {{ add $pool.drainSeconds 75 }}
      securityContext: {{- toYaml ($pool.podSecurityContext | default $.Values.podSecurityContext) | nindent 8 }}
      {{- with $.Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- range $key := list "runtimeClassName" "priorityClassName" "nodeSelector" "tolerations" "affinity" }}
      {{- with get $pool $key }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      initContainers:
        - name: install-runner
          {{- include "bessemer.container" $ | nindent 10 }}
          command: [/bin/sh, /scripts/install-runner.sh]
          resources: {{- toYaml $pool.resources | nindent 12 }}
          volumeMounts:
            - {name: bessemer-scripts, mountPath: /scripts, readOnly: true}
            - {name: bessemer-program, mountPath: /opt/bessemer}
      containers:
        - name: runner
          image: {{ quote $pool.image }}
          imagePullPolicy: {{ $pool.imagePullPolicy }}
          command: [/opt/bessemer/ld.so, --library-path, /opt/bessemer, /opt/bessemer/bessemer, runner]
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: {{ $pool.readOnlyRootFilesystem }}
            capabilities:
              drop: [ALL]
          env:
            - name: BESSEMER_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- include "bessemer.variables" $pool.config | trim | nindent 12 }}
          resources: {{- toYaml $pool.resources | nindent 12 }}
          ports:
            - {name: ops, containerPort: {{ $pool.config.ops_listen | splitList ":" | last }}}
          livenessProbe:
            httpGet: {path: /livez, port: ops}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          readinessProbe:
            httpGet: {path: /readyz, port: ops}
            periodSeconds: 5
            timeoutSeconds: 5
          volumeMounts:
            - {name: bessemer-program, mountPath: /opt/bessemer, readOnly: true}
            - {name: bessemer-secret, mountPath: /etc/bessemer, readOnly: true}
            - {name: bessemer-data, mountPath: /var/lib/bessemer-runner}
            - {name: bessemer-tmp, mountPath: /tmp}
            {{- with $pool.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: bessemer-scripts
          configMap:
            name: {{ $.Release.Name }}-scripts
        - name: bessemer-secret
          secret:
            secretName: {{ $pool.name }}
        - {name: bessemer-program, emptyDir: {}}
        - {name: bessemer-data, emptyDir: {}}
        - {name: bessemer-tmp, emptyDir: {}}
        {{- with $pool.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
