{{- $v := include "grainkeeper.values" . | fromJson -}}
{{- $label := include "grainkeeper.label" $v -}}
{{- $settings := include "grainkeeper.settings" $v | fromYaml -}}
{{- if and $v.settingsInPods $v.shared -}}
  {{- /* Pods that the rollout has not reached keep their settings. Only the state of the port must be recorded. */ -}}
  {{- $settings = set $v.shared "GRAINKEEPER_CLIENTPORT" $settings.GRAINKEEPER_CLIENTPORT -}}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ quote $v.name }}
  labels: {{ $label }}
  # Like the volumes, this object outlasts "helm uninstall", so that a new installation keeps a port closed.
  annotations:
    helm.sh/resource-policy: keep
    grainkeeper/servers: {{ quote $v.servers }}
    grainkeeper/storage: {{ toJson $v.storage | quote }}
    grainkeeper/revocation: {{ quote $v.revocation }}
    grainkeeper/ownLabel: {{ quote $v.ownLabel }}
    grainkeeper/settingsInPods: {{ quote $v.settingsInPods }}
data:
  # The configuration keys of docs/use/configuration.md in upper case, with _ instead of dots.
  {{- toYaml $settings | nindent 2 }}
  {{- include "grainkeeper.lines" $v | nindent 2 }}
{{- if $v.settingsInPods }}
---
# The pods read only this ConfigMap. The lines are not part of the pods, so that scaling restarts none.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $v.name }}-servers
  labels: {{ $label }}
  # After a rollback to a revision without this object, pods need it until they are replaced.
  annotations: { helm.sh/resource-policy: keep }
data:
  {{- include "grainkeeper.lines" $v | nindent 2 }}
{{- end }}
