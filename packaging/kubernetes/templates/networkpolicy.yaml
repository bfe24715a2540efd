{{- $v := include "grainkeeper.values" . | fromJson -}}
{{- if $v.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ quote $v.name }}
  labels: {{ include "grainkeeper.label" $v }}
spec:
  podSelector:
    matchLabels: {{ include "grainkeeper.label" $v }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 2888 }, { port: 3888 }]
      from:
        - podSelector:
            matchLabels: {{ include "grainkeeper.selector" $v }}
        {{- range $v.networkPolicy.servers }}
        - {{ toJson . }}
        {{- end }}
    - ports: [{ port: 3888 }]
      from:
        - podSelector:
            matchLabels: { grainkeeper/job: {{ quote $v.name }} }
    {{- /* A rule with an empty list would admit all sources. */}}
    {{- with $v.networkPolicy.clients }}
    - ports: [{{ if $v.plaintext }}{ port: 2181 }, {{ end }}{ port: 2281 }, { port: 3888 }]
      from: {{ toJson . }}
    {{- end }}
    {{- with $v.networkPolicy.monitoring }}
    - ports: [{ port: 8080 }]
      from: {{ toJson . }}
    {{- end }}
{{- end }}
