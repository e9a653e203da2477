{{- range $name, $pool := include "bessemer.pools" . | fromJson }}
{{- with $pool.keda }}
{{- $delay := dig "scaleInAfterSeconds" 300 . }}
---
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: {{ $pool.name }}
  labels: {{- include "bessemer.labels" $ | nindent 4 }}
spec:
  secretTargetRef:
    - {parameter: token, name: {{ $pool.name }}, key: token}
    - {parameter: ca, name: {{ $pool.name }}, key: ca.pem}
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: {{ $pool.name }}
  labels: {{- include "bessemer.labels" $ | nindent 4 }}
spec:
  scaleTargetRef:
    name: {{ $pool.name }}
  minReplicaCount: {{ int .min }}
  maxReplicaCount: {{ int .max }}
  pollingInterval: 10
  # This delays the step to zero, and the window below every other.
  cooldownPeriod: {{ $delay }}
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        scaleDown:
          stabilizationWindowSeconds: {{ $delay }}
  triggers:
    - type: metrics-api
      metricType: AverageValue
      metadata:
        url: {{ printf "%s/v1/pools/%s/demand" $pool.url $name | quote }}
        valueLocation: demand_slots
        targetValue: {{ quote $pool.slots }}
        authMode: bearer
      authenticationRef:
        name: {{ $pool.name }}
{{- end }}
{{- end }}
