{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{- include "bessemer.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "bessemer.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 7080}, {port: 8080}]
      from:
        - podSelector:
            matchLabels: {{- include "bessemer.selector" . | nindent 14 }}
    - ports: [{port: 8080}{{ with include "bessemer.beanstalkdPort" . }}, {port: {{ . }}}{{ end }}]
      {{- with .Values.networkPolicy.clients }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- if .Values.runners }}
    - ports: [{port: 8080}]
      from:
        - podSelector:
            matchLabels: {{- include "bessemer.runnerSelector" . | nindent 14 }}
        {{- $usesKeda := false }}
        {{- range .Values.runners }}{{ if .keda }}{{ $usesKeda = true }}{{ end }}{{ end }}
        {{- if $usesKeda }}
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ .Values.networkPolicy.kedaNamespace | default "keda" | quote }}
        {{- end }}
    {{- end }}
    {{- with .Values.networkPolicy.monitoring }}
    - ports: [{port: 9080}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
{{- if .Values.runners }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}-runner
  labels: {{- include "bessemer.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "bessemer.runnerSelector" . | nindent 6 }}
  policyTypes: [Ingress]
  {{- with .Values.networkPolicy.monitoring }}
  ingress:
    - ports: [{port: ops}]
      from: {{- toYaml . | nindent 8 }}
  {{- end }}
{{- end }}
{{- end }}
