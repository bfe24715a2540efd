# An ensemble of three servers with TLS. docs/use/kubernetes.md describes how to create the Secret, upgrade and scale.
apiVersion: v1
kind: ConfigMap
metadata:
  name: grainkeeper
  labels: { app.kubernetes.io/name: grainkeeper }
data:
  # The configuration keys of docs/use/configuration.md in upper case, with _ instead of dots.
  GRAINKEEPER_CLUSTERID: grainkeeper
  GRAINKEEPER_DATADIR: /var/lib/grainkeeper
  GRAINKEEPER_SECRETFILE: /etc/grainkeeper/secret
  GRAINKEEPER_SERVER_0: grainkeeper-0.grainkeeper-servers:2888:3888:participant;2181
  GRAINKEEPER_SERVER_1: grainkeeper-1.grainkeeper-servers:2888:3888:participant;2181
  GRAINKEEPER_SERVER_2: grainkeeper-2.grainkeeper-servers:2888:3888:participant;2181
  GRAINKEEPER_QUORUMLISTENONALLIPS: "true"
  GRAINKEEPER_RECONFIGENABLED: "true"
  GRAINKEEPER_EXPLICITFOUNDING: "true"
  GRAINKEEPER_SSLQUORUM: "true"
  GRAINKEEPER_SSL_QUORUM_KEYSTORE_LOCATION: /etc/grainkeeper/server.pem
  GRAINKEEPER_SSL_QUORUM_TRUSTSTORE_LOCATION: /etc/grainkeeper/ca.pem
  GRAINKEEPER_SECURECLIENTPORT: "2281"
  GRAINKEEPER_SSL_KEYSTORE_LOCATION: /etc/grainkeeper/server.pem
  GRAINKEEPER_SSL_TRUSTSTORE_LOCATION: /etc/grainkeeper/ca.pem
  GRAINKEEPER_GATEWAY_PORTUNIFICATION: "false"
  GRAINKEEPER_GATEWAY_ORLEANSCLIENTS: "false"
  GRAINKEEPER_X509AUTHENTICATIONPROVIDER_SUPERUSER: CN=admin
  GRAINKEEPER_ADMIN_SERVERADDRESS: 0.0.0.0
---
# The servers use this Service to find each other, so it includes pods that are not ready.
apiVersion: v1
kind: Service
metadata:
  name: grainkeeper-servers
  labels: { app.kubernetes.io/name: grainkeeper }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: grainkeeper }
  ports:
    - { name: silo, port: 2888 }
    - { name: gateway, port: 3888 }
---
# For clients.
apiVersion: v1
kind: Service
metadata:
  name: grainkeeper
  labels: { app.kubernetes.io/name: grainkeeper }
spec:
  selector: { app.kubernetes.io/name: grainkeeper }
  ports:
    - { name: zookeeper, port: 2181 }
    - { name: zookeeper-tls, port: 2281 }
    - { name: gateway, port: 3888 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: grainkeeper
  labels: { app.kubernetes.io/name: grainkeeper }
spec:
  maxUnavailable: 1
  # A server that is not ready serves no clients, so it must not prevent the draining of its node.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: { app.kubernetes.io/name: grainkeeper }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: grainkeeper
  labels: { app.kubernetes.io/name: grainkeeper }
spec:
  serviceName: grainkeeper-servers
  replicas: 3
  # No server is ready before a majority runs, so all start at the same time. Rolling updates still replace one pod after another.
  podManagementPolicy: Parallel
  updateStrategy: { type: RollingUpdate }
  minReadySeconds: 5
  selector:
    matchLabels: { app.kubernetes.io/name: grainkeeper }
  template:
    metadata:
      labels: { app.kubernetes.io/name: grainkeeper }
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 1654
        runAsGroup: 1654
        fsGroup: 1654
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: grainkeeper }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: grainkeeper }
      containers:
        - name: grainkeeper
          image: grainkeeper:0.5.0
          command: [/usr/bin/grainkeeper, serve]
          envFrom:
            - configMapRef: { name: grainkeeper }
          env:
            # The ordinal number of the pod is the server's id.
            - name: GRAINKEEPER_ID
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
            # DNS may still return the address of the previous pod.
            - name: GRAINKEEPER_ADVERTISEDADDRESS
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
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
            requests: { cpu: 500m, memory: 1Gi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/grainkeeper }
            - { name: secret, mountPath: /etc/grainkeeper, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: secret
          secret: { secretName: grainkeeper, defaultMode: 0440 }
        - name: tmp
          emptyDir: { sizeLimit: 64Mi }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 10Gi } }
