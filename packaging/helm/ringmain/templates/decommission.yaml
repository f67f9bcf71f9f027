{{- if .Values.decommission }}
{{- $name := include "ringmain.name" . }}
{{- $brokers := list }}
{{- range until 3 }}
  {{- $brokers = append $brokers (printf "%s-%d.%s:7092" $name . (include "ringmain.domain" $)) }}
{{- end }}
{{- /* The component keeps the Job's pod out of the Services and the disruption budget. */}}
{{- $labels := set (include "ringmain.labels" . | fromYaml) "app.kubernetes.io/component" "decommission" }}
# Helm changes the StatefulSet only after this Job has succeeded.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-decommission
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ toJson $labels }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  template:
    metadata:
      labels: {{ merge $labels .Values.podLabels | toJson }}
    spec:
      {{- include "ringmain.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: decommission
          {{- include "ringmain.container" . | nindent 10 }}
          args:
            - cluster
            - decommission
            {{- range .Values.decommission }}
            - {{ quote . }}
            {{- end }}
            - --throttle={{ kindIs "bool" .Values.decommissionThrottle | ternary "off" .Values.decommissionThrottle }}
            - --wait={{ int .Values.decommissionTimeoutSeconds }}
            - --broker={{ join "," $brokers }}
          resources:
            requests: {cpu: 50m, memory: 128Mi}
            limits: {memory: 128Mi}
      {{- if include "ringmain.tls" . }}
          {{- $ca := include "ringmain.ca" . | fromYaml }}
          env: {{- include "ringmain.clientEnv" . | nindent 12 }}
          volumeMounts: {{- include "ringmain.secretMounts" . | nindent 12 }}
      volumes:
        - name: tls
          secret:
            secretName: {{ quote $ca.name }}
            items: [{key: {{ $ca.key }}, path: ca.pem}]
        {{- include "ringmain.credentialVolumes" . | nindent 8 }}
      {{- end }}
{{- end }}
