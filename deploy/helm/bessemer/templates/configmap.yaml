apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-scripts
  labels: {{- include "bessemer.labels" . | nindent 4 }}
data: {{- (.Files.Glob "files/*.sh").AsConfig | nindent 2 }}
