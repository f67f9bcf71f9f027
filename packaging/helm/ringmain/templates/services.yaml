{{- $name := include "ringmain.name" . }}
{{- $ports := include "ringmain.ports" . | fromYaml }}
# Gives each pod its DNS name. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-headless
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "ringmain.labels" . | nindent 4 }}
    ringmain/service: headless
spec:
  {{- if .Values.ipv6 }}
  ipFamilyPolicy: PreferDualStack
  {{- end }}
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "ringmain.selector" . | nindent 4 }}
  ports:
    {{- range $port, $number := $ports }}
    - {name: {{ $port }}, port: {{ $number }}, targetPort: {{ $port }}}
    {{- end }}
---
# The bootstrap address for clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "ringmain.labels" . | nindent 4 }}
spec:
  {{- if .Values.ipv6 }}
  ipFamilyPolicy: PreferDualStack
  {{- end }}
  selector: {{- include "ringmain.selector" . | nindent 4 }}
  ports:
    {{- range $port, $number := $ports }}
    - {name: {{ $port }}, port: {{ $number }}, targetPort: {{ $port }}}
    {{- end }}
