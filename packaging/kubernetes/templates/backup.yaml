{{- $v := include "grainkeeper.values" . | fromJson -}}
{{- $label := include "grainkeeper.label" $v -}}
{{- if $v.backup.enabled -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $v.name }}-backup
  labels: {{ $label }}
spec:
  schedule: {{ quote $v.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: {{ int $v.backup.timeoutSeconds }}
      template:
        metadata: {{ include "grainkeeper.jobMetadata" $v }}
        spec:
          {{- include "grainkeeper.pod" $v | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: gk
              {{- include "grainkeeper.container" $v | nindent 14 }}
              command: [/usr/bin/gk, --timeout=2m]
              {{- /* Like 'gk verify', this reads the whole file before it replaces an earlier backup. */}}
              args: [backup, /var/lib/backups/{{ $v.name }}.gk, --keep={{ int $v.backup.keep }}]
              env:
                {{- include "grainkeeper.connection" $v | nindent 16 }}
                - { name: GK_TLS_CERT, value: /etc/admin/{{ $v.backup.certificate }} }
              resources: {{- toYaml $v.backup.resources | nindent 16 }}
              volumeMounts:
                - { name: backups, mountPath: /var/lib/backups }
                - { name: admin, mountPath: /etc/admin, readOnly: true }
                {{- include "grainkeeper.jobMounts" $v | nindent 16 }}
          volumes:
            - name: backups
              persistentVolumeClaim:
                claimName: {{ $v.backup.claimName | default (print $v.name "-backups") | quote }}
            - name: admin
              secret:
                secretName: {{ $v.backup.secretName | default (print $v.name "-admin") | quote }}
                defaultMode: 0440
            {{- include "grainkeeper.jobVolumes" (list $v $v.authority) | nindent 12 }}
{{- end }}
