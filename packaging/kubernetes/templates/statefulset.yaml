{{- $v := include "grainkeeper.values" . | fromJson -}}
{{- $label := include "grainkeeper.label" $v -}}
{{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (fromYaml $label)) -}}
{{- $rules := dict
  "required" (dict "requiredDuringSchedulingIgnoredDuringExecution" (list $apart))
  "preferred" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 1 "podAffinityTerm" $apart)))
  "none" dict -}}
{{- /* The checksum restarts the pods after a change. It omits the server lines, so that scaling restarts none. */ -}}
{{- $checksum := dict "checksum/settings" (include "grainkeeper.settings" $v | sha256sum) -}}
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
    matchLabels: {{ $label }}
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
  selector:
    matchLabels: {{ $label }}
  template:
    metadata:
      labels: {{- merge (fromYaml $label) $v.podLabels | toYaml | nindent 8 }}
      annotations: {{- merge $checksum $v.podAnnotations | toYaml | nindent 8 }}
    spec:
      {{- include "grainkeeper.pod" $v | nindent 6 }}
      terminationGracePeriodSeconds: 30
      affinity: {{- merge $v.affinity (dict "podAntiAffinity" (get $rules $v.antiAffinity)) | toYaml | nindent 8 }}
      topologySpreadConstraints:
        {{- with $v.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ $label }}
        {{- end }}
      containers:
        - name: grainkeeper
          {{- include "grainkeeper.container" $v | nindent 10 }}
          command: [/usr/bin/grainkeeper, serve]
          envFrom:
            - configMapRef: { name: {{ quote $v.name }} }
          env:
            # The ordinal number of the pod is the server's id.
            - name: GRAINKEEPER_ID
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
            # DNS may still return the address of the previous pod.
            - name: GRAINKEEPER_ADVERTISEDADDRESS
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            # For "kubectl exec POD -- gk".
            {{- include "grainkeeper.cluster" $v | nindent 12 }}
            {{- if $v.plaintext }}
            - { name: GK_PLAINTEXT_SERVER, value: "localhost:2181" }
            {{- else }}
            - { name: GK_TLS_TRUST, value: {{ $v.authority }} }
            - { name: GK_TLS_CERT, value: {{ $v.certificate }} }
            - { name: GK_TLS_NAME, value: {{ $v.name }}-0.{{ $v.name }}-servers }
            {{- end }}
            {{- with $v.env }}
            {{- toYaml . | nindent 12 }}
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
          resources: {{- toYaml $v.resources | nindent 12 }}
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
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- if kindIs "string" $v.storage.className }}
        storageClassName: {{ quote $v.storage.className }}
        {{- end }}
        resources: { requests: { storage: {{ $v.storage.size }} } }
