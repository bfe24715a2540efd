{{/* The parts that the pods of servers and jobs share. Each takes the result of grainkeeper.values. */}}

{{/* An application may have the first label too. Objects up to 0.6.0 lack the second. */}}
{{- define "grainkeeper.label" -}}
{ app.kubernetes.io/name: {{ quote .name }}, grainkeeper/ensemble: {{ quote .name }} }
{{- end -}}

{{/* The labels that all servers have. */}}
{{- define "grainkeeper.selector" -}}
{{ if .ownLabel }}{{ include "grainkeeper.label" . }}{{ else }}{ app.kubernetes.io/name: {{ quote .name }} }{{ end }}
{{- end -}}

{{/* The Services and the disruption budget must not select the pods of jobs. The NetworkPolicy admits them. */}}
{{- define "grainkeeper.jobMetadata" -}}
{{- $labels := omit .podLabels "app.kubernetes.io/name" "grainkeeper/ensemble" -}}
{{ dict "labels" (set $labels "grainkeeper/job" .name) "annotations" .podAnnotations | toJson }}
{{- end -}}

{{- define "grainkeeper.pod" -}}
enableServiceLinks: false
automountServiceAccountToken: false
securityContext: {{- toYaml .podSecurityContext | nindent 2 }}
{{- range $key, $value := pick . "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $key }}: {{- toYaml $value | nindent 2 }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "grainkeeper.container" -}}
image: {{ toYaml .image }}
{{- with .imagePullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end -}}

{{- define "grainkeeper.jobMounts" -}}
- { name: tls, mountPath: {{ dir .authority }}, readOnly: true }
- { name: tmp, mountPath: /tmp }
{{- end -}}

{{/* Takes a list of the values and of files. A job gets only these files of the servers' Secret. */}}
{{- define "grainkeeper.jobVolumes" -}}
- name: tls
  secret:
    secretName: {{ (first .).tls.secretName | default (first .).secretName | quote }}
    defaultMode: 0440
    items:
      {{- range rest . | compact }}
      - { key: {{ base . }}, path: {{ base . }} }
      {{- end }}
- name: tmp
  emptyDir: { sizeLimit: 64Mi }
{{- end -}}

{{- define "grainkeeper.cluster" -}}
- { name: GK_CLUSTER, value: {{ (include "grainkeeper.settings" . | fromYaml).GRAINKEEPER_CLUSTERID | quote }} }
{{- end -}}

{{/* Connects a job's gk to the pods themselves, because none is ready before a restore. */}}
{{- define "grainkeeper.connection" -}}
{{- $addresses := list -}}
{{- range until (int .servers) -}}
  {{- $addresses = printf "%s-%d.%s-servers:3888" $.name . $.name | append $addresses -}}
{{- end -}}
{{ include "grainkeeper.cluster" . }}
- { name: GK_SERVER, value: {{ join "," $addresses | quote }} }
- { name: GK_TLS_TRUST, value: {{ .authority }} }
{{- end -}}
