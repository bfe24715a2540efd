# docs/use/kubernetes.md has the procedures. A value that is null here keeps the state of the installed ensemble.

# Required, as NAME:TAG.
image: ""
imagePullPolicy: ""
imagePullSecrets: []

# The name of the objects, called NAME below. It cannot change. A new ensemble gets the name of the release,
# but "grainkeeper" from "helm template", or if that is the only Secret for it.
name: null
# The number of pods; 3 in a new ensemble. Pods that you add later vote only after "gk reconfig --add".
servers: null
# The number of servers at the installation. Set it only for "helm template", which assumes at most 3.
founders: null
# Whether port 2181 admits clients without TLS; true in a new ensemble.
plaintext: null
# Whether the servers download revocation lists, and refuse certificates without a current one (ssl.crl and
# ssl.quorum.crl). The lists in the Secret always apply. By default, an installed ensemble keeps its value.
revocation: null
# Whether the Services also require the label grainkeeper/ensemble, which pods of the chart of 0.6.0 lack.
# True in a new ensemble, but false from "helm template".
ownLabel: null
# Whether each pod has its own copy of the settings, so that an invalid one stops only one server. Edits of the
# ConfigMap NAME then have no effect. "helm upgrade" turns it on at the first change of a setting, unless that
# ConfigMap has edits.
settingsInPods: null
# The number of the one revision that may stop a server while another is down. The refusal states it.
forceRevision: 0

# Keys of docs/use/configuration.md, such as "jute.maxbuffer: 4194304". A change restarts one pod after another.
settings: {}
# Further variables of the servers, for example settings with a secretKeyRef.
env: []
# The Secret with the file "secret"; by default NAME. All its files appear in /etc/grainkeeper.
secretName: ""
tls:
  # A Secret with tls.crt, tls.key and ca.crt, as from cert-manager.
  # Without it, the Secret above also needs server.pem and ca.pem.
  secretName: ""

resources:
  requests: { cpu: 500m, memory: 1Gi }
  limits: { memory: 1Gi }
# The volume of each server. A new ensemble gets 10Gi of the default class.
storage:
  size: null
  className: null

# Whether each server needs a node of its own: required, preferred or none.
antiAffinity: required
affinity: {}
# By default the servers are spread over zones if possible.
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1654
  runAsGroup: 1654
  fsGroup: 1654
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }

# A NetworkPolicy that admits only the ensemble's own pods and these sources, each in the form of its list "from".
networkPolicy:
  enabled: false
  # To the ports 2181, 2281 and 3888; by default all pods of the namespace. Write [] for none.
  clients: [{ podSelector: {} }]
  # To port 8080, for Prometheus and the dashboard.
  monitoring: []
  # To the ports 2888 and 3888, for a standby or other servers outside of this release.
  servers: []

# A ServiceMonitor for the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 15s
  # Also a PrometheusRule with the alarms for this ensemble.
  alarms: true
  # The labels by which your Prometheus selects both.
  labels: {}

# A CronJob that writes NAME.gk to a volume, and renames earlier backups to NAME.gk.1, NAME.gk.2 and so on.
backup:
  enabled: false
  schedule: "0 3 * * *"
  keep: 7
  # An existing PersistentVolumeClaim; by default NAME-backups.
  claimName: ""
  # The Secret with the administrator's certificate; by default NAME-admin.
  secretName: ""
  # The file in that Secret; tls.crt if cert-manager writes it.
  certificate: admin.pem
  timeoutSeconds: 3600
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { memory: 1Gi }
