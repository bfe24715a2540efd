# An ensemble of three servers with TLS: see docs/use/kubernetes.md. ./generate writes this file from the chart.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "grainkeeper"
  labels: { app.kubernetes.io/name: "grainkeeper", grainkeeper/ensemble: "grainkeeper" }
spec:
  maxUnavailable: 1
  # A server that is not ready serves no clients, so it must not prevent the draining of its node.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: { app.kubernetes.io/name: "grainkeeper" }
    matchExpressions: [{ key: statefulset.kubernetes.io/pod-name, operator: Exists }]
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: "grainkeeper"
  labels: { app.kubernetes.io/name: "grainkeeper", grainkeeper/ensemble: "grainkeeper" }
  # Like the volumes, this object outlasts "helm uninstall", so that a new installation keeps a port closed.
  annotations:
    helm.sh/resource-policy: keep
    grainkeeper/servers: "3"
    grainkeeper/storage: "{\"className\":null,\"size\":\"10Gi\"}"
    grainkeeper/revocation: "false"
    grainkeeper/ownLabel: "false"
    grainkeeper/settingsInPods: "false"
data:
  # The configuration keys of docs/use/configuration.md in upper case, with _ instead of dots.
  GRAINKEEPER_ADMIN_SERVERADDRESS: 0.0.0.0
  GRAINKEEPER_CLIENTPORT: "2181"
  GRAINKEEPER_CLUSTERID: grainkeeper
  GRAINKEEPER_DATADIR: /var/lib/grainkeeper
  GRAINKEEPER_EXPLICITFOUNDING: "true"
  GRAINKEEPER_GATEWAY_ORLEANSCLIENTS: "false"
  GRAINKEEPER_GATEWAY_PORTUNIFICATION: "false"
  GRAINKEEPER_QUORUMLISTENONALLIPS: "true"
  GRAINKEEPER_RECONFIGENABLED: "true"
  GRAINKEEPER_SECRETFILE: /etc/grainkeeper/secret
  GRAINKEEPER_SECURECLIENTPORT: "2281"
  GRAINKEEPER_SSL_KEYSTORE_LOCATION: /etc/grainkeeper/server.pem
  GRAINKEEPER_SSL_QUORUM_KEYSTORE_LOCATION: /etc/grainkeeper/server.pem
  GRAINKEEPER_SSL_QUORUM_TRUSTSTORE_LOCATION: /etc/grainkeeper/ca.pem
  GRAINKEEPER_SSL_TRUSTSTORE_LOCATION: /etc/grainkeeper/ca.pem
  GRAINKEEPER_SSLQUORUM: "true"
  GRAINKEEPER_X509AUTHENTICATIONPROVIDER_SUPERUSER: CN=admin
  # These lines have no client port, because Curator would use it instead of the Service.
  GRAINKEEPER_SERVER_0: grainkeeper-0.grainkeeper-servers:2888:3888:participant
  GRAINKEEPER_SERVER_1: grainkeeper-1.grainkeeper-servers:2888:3888:participant
  GRAINKEEPER_SERVER_2: grainkeeper-2.grainkeeper-servers:2888:3888:participant
---
# The servers use this Service to find each other, so it includes pods that are not ready.
apiVersion: v1
kind: Service
metadata:
  name: grainkeeper-servers
  labels: { app.kubernetes.io/name: "grainkeeper", grainkeeper/ensemble: "grainkeeper" }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: "grainkeeper" }
  ports:
    - { name: silo, port: 2888, targetPort: silo }
    - { name: gateway, port: 3888, targetPort: gateway }
    - { name: admin, port: 8080, targetPort: admin }
---
# For clients. Ports are selected by name, which excludes other programs' pods with the same label.
apiVersion: v1
kind: Service
metadata:
  name: "grainkeeper"
  labels: { app.kubernetes.io/name: "grainkeeper", grainkeeper/ensemble: "grainkeeper" }
spec:
  selector: { app.kubernetes.io/name: "grainkeeper" }
  ports:
    - { name: zookeeper, port: 2181, targetPort: zookeeper }
    - { name: zookeeper-tls, port: 2281, targetPort: zookeeper-tls }
    - { name: gateway, port: 3888, targetPort: gateway }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "grainkeeper"
  labels: { app.kubernetes.io/name: "grainkeeper", grainkeeper/ensemble: "grainkeeper" }
spec:
  serviceName: grainkeeper-servers
  replicas: 3
  # No server is ready before a majority runs, so all start together. Updates still replace one pod after another.
  podManagementPolicy: Parallel
  updateStrategy: { type: RollingUpdate }
  minReadySeconds: 5
  # This selector cannot change. A StatefulSet manages only pods that also have its name.
  selector:
    matchLabels: { app.kubernetes.io/name: "grainkeeper" }
  template:
    metadata:
      labels:
        app.kubernetes.io/name: grainkeeper
        grainkeeper/ensemble: grainkeeper
      annotations:
        checksum/pod: 1a7a5a3b3edb60db58bd96143aba79029a82c973b52ad0f027b203bd969a5a50
        checksum/settings: 01b5365abeae558224b8168c786a0fea7110e53169dc1f4a6505a28c484476c8
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        fsGroup: 1654
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1654
        runAsNonRoot: true
        runAsUser: 1654
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 30
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/name: grainkeeper
                grainkeeper/ensemble: grainkeeper
            topologyKey: kubernetes.io/hostname
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: "grainkeeper", grainkeeper/ensemble: "grainkeeper" }
      containers:
        - name: grainkeeper
          image: grainkeeper:0.12.0
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          command: [/usr/bin/grainkeeper, serve]
          envFrom:
            - configMapRef: { name: "grainkeeper" }
          env:
            # The ordinal number of the pod is the server's id.
            - name: GRAINKEEPER_ID
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
            # DNS may still return the address of the previous pod.
            - name: GRAINKEEPER_ADVERTISEDADDRESS
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            # For "kubectl exec POD -- gk".
            - { name: GK_CLUSTER, value: "grainkeeper" }
            - { name: GK_PLAINTEXT_SERVER, value: "localhost:2181" }
          ports:
            - { name: silo, containerPort: 2888 }
            - { name: gateway, containerPort: 3888 }
            - { name: zookeeper, containerPort: 2181 }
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
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 500m
              memory: 1Gi
          volumeMounts:
            - { name: data, mountPath: /var/lib/grainkeeper }
            - { name: secret, mountPath: /etc/grainkeeper, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: secret
          secret: { secretName: "grainkeeper", defaultMode: 0440 }
        - name: tmp
          emptyDir: { sizeLimit: 64Mi }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 10Gi } }
