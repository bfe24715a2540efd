{{/* Returns the specification of a server's pod. Takes the result of grainkeeper.values. */}}
{{- define "grainkeeper.server" -}}
{{- $v := . -}}
{{- $label := include "grainkeeper.label" $v -}}
{{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (fromYaml $label)) -}}
{{- $rules := dict
  "required" (dict "requiredDuringSchedulingIgnoredDuringExecution" (list $apart))
  "preferred" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 1 "podAffinityTerm" $apart)))
  "none" dict -}}
{{ include "grainkeeper.pod" $v }}
terminationGracePeriodSeconds: 30
affinity: {{- merge $v.affinity (dict "podAntiAffinity" (get $rules $v.antiAffinity)) | toYaml | nindent 2 }}
topologySpreadConstraints:
  {{- with $v.topologySpreadConstraints }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{ $label }}
  {{- end }}
containers:
  - name: grainkeeper
    {{- include "grainkeeper.container" $v | nindent 4 }}
    command: [/usr/bin/grainkeeper, serve]
    envFrom:
      - configMapRef: { name: {{ print $v.name (ternary "-servers" "" $v.settingsInPods) | quote }} }
    env:
      {{- if $v.settingsInPods }}
      {{- $settings := omit (include "grainkeeper.settings" $v | fromYaml) "GRAINKEEPER_ADVERTISEDADDRESS" }}
      {{- range $v.env }}{{ $_ := unset $settings .name }}{{ end }}
      {{- range $name, $value := $settings }}
      {{- /* Kubernetes expands $(NAME) and $$ here. */}}
      - { name: {{ $name }}, value: {{ replace "$" "$$" $value | quote }} }
      {{- end }}
      {{- end }}
      # The ordinal number of the pod is the server's id.
      - name: GRAINKEEPER_ID
        valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
      # DNS may still return the address of the previous pod.
      - name: GRAINKEEPER_ADVERTISEDADDRESS
        valueFrom: { fieldRef: { fieldPath: status.podIP } }
      # For "kubectl exec POD -- gk".
      {{- include "grainkeeper.cluster" $v | nindent 6 }}
      {{- if $v.plaintext }}
      - { name: GK_PLAINTEXT_SERVER, value: "localhost:2181" }
      {{- else }}
      - { name: GK_TLS_TRUST, value: {{ $v.authority }} }
      - { name: GK_TLS_CERT, value: {{ $v.certificate }} }
      - { name: GK_TLS_NAME, value: {{ $v.name }}-0.{{ $v.name }}-servers }
      {{- end }}
      {{- with $v.env }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
    ports:
      - { name: silo, containerPort: 2888 }
      - { name: gateway, containerPort: 3888 }
      {{- if $v.plaintext }}
      - { name: zookeeper, containerPort: 2181 }
      {{- end }}
      - { name: zookeeper-tls, containerPort: 2281 }
      - { name: admin, containerPort: 8080 }
    startupProbe:
      httpGet: { path: /livez, port: admin }
      periodSeconds: 2
      failureThreshold: 150
    livenessProbe:
      httpGet: { path: /livez, port: admin }
      periodSeconds: 10
      timeoutSeconds: 5
      failureThreshold: 3
    readinessProbe:
      httpGet: { path: /readyz, port: admin }
      periodSeconds: 5
      timeoutSeconds: 3
      failureThreshold: 2
    resources: {{- toYaml $v.resources | nindent 6 }}
    volumeMounts:
      - { name: data, mountPath: /var/lib/grainkeeper }
      - { name: secret, mountPath: /etc/grainkeeper, readOnly: true }
      {{- if $v.tls.secretName }}
      - { name: tls, mountPath: /etc/tls, readOnly: true }
      {{- end }}
      - { name: tmp, mountPath: /tmp }
volumes:
  - name: secret
    secret: { secretName: {{ quote $v.secretName }}, defaultMode: 0440 }
  {{- with $v.tls.secretName }}
  - name: tls
    secret: { secretName: {{ quote . }}, defaultMode: 0440 }
  {{- end }}
  - name: tmp
    emptyDir: { sizeLimit: 64Mi }
{{- end -}}

{{/*
Refuses a rollout that would stop a server while another is down. Kubernetes begins with the highest number and waits
for each pod, but ignores lower numbers and the disruption budget. So a repair of the highest pods passes.
Takes a list of the values, the release, and the checksum of the new pods.
*/}}
{{- define "grainkeeper.checkRollout" -}}
  {{- $v := index . 0 }}{{ $release := index . 1 }}{{ $checksum := index . 2 -}}
  {{- $down := "" -}}
  {{- range min $v.servers $v.installed | int | until -}}
    {{- $name := printf "%s-%d" $v.name . -}}
    {{- $pod := lookup "v1" "Pod" $release.Namespace $name -}}
    {{- $isReady := false -}}
    {{- range dig "status" "conditions" list $pod -}}
      {{- if and (eq .type "Ready") (eq .status "True") }}{{ $isReady = not $pod.metadata.deletionTimestamp }}{{ end -}}
    {{- end -}}
    {{- if not $isReady -}}
      {{- $down = $name -}}
    {{- else if and $down (ne $checksum (dig "metadata" "annotations" "checksum/pod" "" $pod)) -}}
      {{- $force := printf "accept an outage with --set forceRevision=%d" $release.Revision -}}
      {{- $remedy := print "repair it first (docs/use/kubernetes.md#undo-a-bad-upgrade), or " $force -}}
      {{- fail (printf "the upgrade would stop %s while %s is not ready: %s" $name $down $remedy) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
