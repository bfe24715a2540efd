{{- $v := include "grainkeeper.values" . | fromJson -}}
{{- $label := include "grainkeeper.label" $v -}}
{{- /* A rollback runs the hooks of its target. Rendered manifests get none, because kubectl would run them. */ -}}
{{- range $isRollback := list false true }}
{{- if ternary $v.isConnected (lt (int $v.servers) (int $v.installed)) $isRollback }}
---
# Stops an upgrade or a rollback before any change, if it would delete the pod of a voter.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $v.name }}-voters-removed
  labels: {{ $label }}
  annotations:
    helm.sh/hook: {{ ternary "pre-rollback" "pre-install,pre-upgrade" $isRollback }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 240
  template:
    metadata: {{ include "grainkeeper.jobMetadata" $v }}
    spec:
      {{- include "grainkeeper.pod" $v | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: gk
          {{- include "grainkeeper.container" $v | nindent 10 }}
          command: [/usr/bin/gk, status]
          args:
            {{- range untilStep (int $v.servers) (ternary (add $v.servers 16) $v.installed $isRollback | int) 1 }}
            - --not-voting={{ . }}
            {{- end }}
          {{- if $isRollback }}
          # The server lines at the time of the rollback.
          envFrom:
            - configMapRef: { name: {{ quote $v.name }}, optional: true }
          {{- end }}
          env:
            {{- if $isRollback }}
            # Replaces the arguments, except in an image of 0.6.0, whose check needs a leader.
            - { name: GK_ROLLBACK_SERVERS, value: {{ quote $v.servers }} }
            {{- end }}
            {{- include "grainkeeper.connection" $v | nindent 12 }}
            - { name: GK_TLS_CERT, value: {{ $v.certificate }} }
          resources: {{- toYaml $v.backup.resources | nindent 12 }}
          volumeMounts:
            {{- include "grainkeeper.jobMounts" $v | nindent 12 }}
      volumes:
        {{- $key := empty $v.tls.secretName | ternary "" "tls.key" }}
        {{- include "grainkeeper.jobVolumes" (list $v $v.authority $v.certificate $key) | nindent 8 }}
{{- end }}
{{- end }}
