# For clients: the ready nodes.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{- include "bessemer.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "bessemer.selector" . | nindent 4 }}
  ports:
    - {name: api, port: 8080, targetPort: api}
    {{- with include "bessemer.beanstalkdPort" . }}
    - {name: beanstalkd, port: {{ . }}}
    {{- end }}
---
# A name for each node. Nodes need each other's names to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{- include "bessemer.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "bessemer.selector" . | nindent 4 }}
  ports:
    - {name: api, port: 8080, targetPort: api}
    - {name: peer, port: 7080, targetPort: peer}
    - {name: ops, port: 9080, targetPort: ops}
