{{/* The name of the StatefulSet and the client Service. It leaves room for the suffixes of other names, within 63 characters. */}}
{{- define "ringmain.name" -}}
{{- $name := contains "ringmain" .Release.Name | ternary .Release.Name (printf "%s-ringmain" .Release.Name) -}}
{{- .Values.fullnameOverride | default $name | trunc 48 | trimSuffix "-" -}}
{{- end -}}

{{/* What follows a pod's name in its DNS name. */}}
{{- define "ringmain.domain" -}}
{{ include "ringmain.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The number of pods that form the cluster. All others join it. */}}
{{- define "ringmain.founders" -}}
{{ or (eq (int .Values.replicas) 1) .Values.growFromOne | ternary 1 3 }}
{{- end -}}

{{/* The TLS mode, or nothing without TLS. */}}
{{- define "ringmain.tls" -}}
{{ if or .Values.tls.secret .Values.tls.secretPrefix }}{{ .Values.tls.mode }}{{ end }}
{{- end -}}

{{- define "ringmain.selector" -}}
app.kubernetes.io/name: ringmain
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/component: broker
{{- end -}}

{{- define "ringmain.labels" -}}
{{ include "ringmain.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- end -}}

{{/* The client ports, as a map from name to number. */}}
{{- define "ringmain.ports" -}}
native: 7092
http: 8080
{{- if include "ringmain.tls" . }}
kafka-tls: 9093
{{- end }}
{{- if or (not (include "ringmain.tls" .)) .Values.tls.plaintextKafka }}
kafka: 9092
{{- end }}
{{- end -}}

{{/* The fields that the pods of the StatefulSet and the Job share. */}}
{{- define "ringmain.pod" -}}
automountServiceAccountToken: false
# A Service named ringmain would otherwise add variables that begin with RINGMAIN_.
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.serviceAccountName }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end -}}

{{/* The fields that their containers share. */}}
{{- define "ringmain.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end -}}

{{/* The variables with which `ringmain` commands verify the broker and authenticate. */}}
{{- define "ringmain.clientEnv" -}}
{{- if include "ringmain.tls" . }}
- name: RINGMAIN_CA
  value: /run/ringmain/tls/ca.pem
{{- end }}
{{- if .Values.tls.clientSecret }}
- name: RINGMAIN_CERT
  value: /run/ringmain/client/tls.crt
- name: RINGMAIN_CERT_KEY
  value: /run/ringmain/client/tls.key
{{- end }}
{{- with .Values.auth.secret }}
- name: RINGMAIN_USER
  valueFrom:
    secretKeyRef: {name: {{ quote . }}, key: username}
- name: RINGMAIN_PASSWORD_FILE
  value: /run/ringmain/auth/password
{{- end }}
{{- end -}}

{{- define "ringmain.secretMounts" -}}
{{- if include "ringmain.tls" . }}
- {name: tls, mountPath: /run/ringmain/tls, readOnly: true}
{{- end }}
{{- if .Values.tls.clientSecret }}
- {name: client-certificate, mountPath: /run/ringmain/client, readOnly: true}
{{- end }}
{{- if .Values.auth.secret }}
- {name: auth, mountPath: /run/ringmain/auth, readOnly: true}
{{- end }}
{{- end -}}

{{/* The secret and the key of the CA certificate. */}}
{{- define "ringmain.ca" -}}
{{- if .Values.tls.secret -}}
{name: {{ quote .Values.tls.secret }}, key: ca.pem}
{{- else -}}
{name: "{{ .Values.tls.secretPrefix }}-0", key: ca.crt}
{{- end -}}
{{- end -}}

{{/* The volumes with the credentials of `ringmain` commands. */}}
{{- define "ringmain.credentialVolumes" -}}
{{- with .Values.tls.clientSecret }}
- name: client-certificate
  secret:
    secretName: {{ quote . }}
    defaultMode: 0440
    items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
{{- end }}
{{- with .Values.auth.secret }}
- name: auth
  secret:
    secretName: {{ quote . }}
    defaultMode: 0440
    items: [{key: password, path: password}]
{{- end }}
{{- end -}}
