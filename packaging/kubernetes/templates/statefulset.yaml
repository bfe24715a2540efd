{{- $v := include "grainkeeper.values" . | fromJson -}}
{{- $label := include "grainkeeper.label" $v -}}
{{- $server := include "grainkeeper.server" $v -}}
{{- /* The checksums omit the server lines, so that scaling restarts no pod. */ -}}
{{- $annotations := deepCopy $v.podAnnotations -}}
{{- if not $v.settingsInPods -}}
  {{- $_ := set $annotations "checksum/settings" (include "grainkeeper.settings" $v | sha256sum) -}}
{{- end -}}
{{- $checksum := list (fromYaml $server) $v.podLabels $annotations | toJson | sha256sum -}}
{{- if ne (int $v.forceRevision) .Release.Revision -}}
  {{- $_ := include "grainkeeper.checkRollout" (list $v .Release $checksum) -}}
{{- end -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ quote $v.name }}
  labels: {{ $label }}
spec:
  maxUnavailable: 1
  # A server that is not ready serves no clients, so it must not prevent the draining of its node.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{ include "grainkeeper.selector" $v }}
    {{- if not $v.ownLabel }}
    matchExpressions: [{ key: statefulset.kubernetes.io/pod-name, operator: Exists }]
    {{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $v.name }}
  labels: {{ $label }}
spec:
  serviceName: {{ $v.name }}-servers
  replicas: {{ $v.servers }}
  # No server is ready before a majority runs, so all start together. Updates still replace one pod after another.
  podManagementPolicy: Parallel
  updateStrategy: { type: RollingUpdate }
  minReadySeconds: 5
  # This selector cannot change. A StatefulSet manages only pods that also have its name.
  selector:
    matchLabels: { app.kubernetes.io/name: {{ quote $v.name }} }
  template:
    metadata:
      labels: {{- merge (fromYaml $label) $v.podLabels | toYaml | nindent 8 }}
      annotations: {{- set $annotations "checksum/pod" $checksum | toYaml | nindent 8 }}
    spec: {{- $server | nindent 6 }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- if kindIs "string" $v.storage.className }}
        storageClassName: {{ quote $v.storage.className }}
        {{- end }}
        resources: { requests: { storage: {{ $v.storage.size }} } }
