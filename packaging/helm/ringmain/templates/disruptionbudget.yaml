apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "ringmain.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "ringmain.labels" . | nindent 4 }}
spec:
  # A partition with three replicas can spare one, however many nodes there are.
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "ringmain.selector" . | nindent 6 }}
