{{- if .Values.serviceMonitor.enabled }}
{{- $name := include "ringmain.name" . }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ merge (include "ringmain.labels" . | fromYaml) .Values.serviceMonitor.labels | toJson }}
spec:
  # The job is "ringmain", as in the output of `ringmain generate prometheus-config`.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "ringmain.selector" . | nindent 6 }}
      ringmain/service: headless
  endpoints:
    - port: http
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval }}
      scheme: {{ empty (include "ringmain.tls" .) | ternary "http" "https" }}
      {{- if include "ringmain.tls" . }}
      tlsConfig:
        # Prometheus connects to IP addresses, which no certificate contains.
        serverName: {{ $name }}.{{ .Release.Namespace }}.svc
        ca:
          secret: {{ include "ringmain.ca" . }}
        {{- if and .Values.tls.clientSecret (not .Values.auth.secret) }}
        cert:
          secret: {name: {{ quote .Values.tls.clientSecret }}, key: tls.crt}
        keySecret: {name: {{ quote .Values.tls.clientSecret }}, key: tls.key}
        {{- end }}
      {{- end }}
      {{- with .Values.serviceMonitor.secret }}
      basicAuth:
        username: {name: {{ quote . }}, key: username}
        password: {name: {{ quote . }}, key: password}
      {{- end }}
{{- end }}
