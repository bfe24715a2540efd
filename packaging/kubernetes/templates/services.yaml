{{- $v := include "grainkeeper.values" . | fromJson -}}
{{- $label := include "grainkeeper.label" $v -}}
# The servers use this Service to find each other, so it includes pods that are not ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $v.name }}-servers
  labels: {{ $label }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "grainkeeper.selector" $v }}
  ports:
    - { name: silo, port: 2888, targetPort: silo }
    - { name: gateway, port: 3888, targetPort: gateway }
    - { name: admin, port: 8080, targetPort: admin }
---
# For clients. Ports are selected by name, which excludes other programs' pods with the same label.
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $v.name }}
  labels: {{ $label }}
spec:
  selector: {{ include "grainkeeper.selector" $v }}
  ports:
    {{- if $v.plaintext }}
    - { name: zookeeper, port: 2181, targetPort: zookeeper }
    {{- end }}
    - { name: zookeeper-tls, port: 2281, targetPort: zookeeper-tls }
    - { name: gateway, port: 3888, targetPort: gateway }
