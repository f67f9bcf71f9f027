{{- $external := .Values.external }}
{{- if $external.type }}
{{- range $index := until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" (include "ringmain.name" $) $index }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}-external
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "ringmain.labels" $ | nindent 4 }}
  annotations: {{ toJson $external.annotations | replace "$(POD_NAME)" $pod | replace "$(POD_INDEX)" (toString $index) }}
spec:
  {{- if $.Values.ipv6 }}
  ipFamilyPolicy: PreferDualStack
  {{- end }}
  type: {{ $external.type }}
  # A node can lead some partitions while it still catches up on others.
  publishNotReadyAddresses: true
  {{- with $external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "ringmain.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    - name: kafka-tls
      port: 9093
      targetPort: kafka-tls
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.firstNodePort $index }}
      {{- end }}
{{- end }}
{{- end }}
