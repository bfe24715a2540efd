{{- $v := include "grainkeeper.values" . | fromJson -}}
{{- $label := include "grainkeeper.label" $v -}}
{{- if lt (int $v.servers) (int $v.installed) -}}
# Stops an upgrade before any change, if it would delete the pod of a voter.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $v.name }}-voters-removed
  labels: {{ $label }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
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
            {{- range untilStep (int $v.servers) (int $v.installed) 1 }}
            - --not-voting={{ . }}
            {{- end }}
          env:
            {{- include "grainkeeper.connection" $v | nindent 12 }}
            - { name: GK_TLS_CERT, value: {{ $v.certificate }} }
          resources: {{- toYaml $v.backup.resources | nindent 12 }}
          volumeMounts:
            {{- include "grainkeeper.jobMounts" $v | nindent 12 }}
      volumes:
        {{- $key := empty $v.tls.secretName | ternary "" "tls.key" }}
        {{- include "grainkeeper.jobVolumes" (list $v $v.authority $v.certificate $key) | nindent 8 }}
{{- end }}
