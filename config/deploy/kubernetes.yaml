# Usage:
#   polylog init --secure --host polylog.<namespace>.svc
#   kubectl create secret generic polylog --from-file=hub.pem --from-file=hub.key --from-file=admin.password
#   kubectl apply -f config/deploy/kubernetes.yaml
# Keep `replicas` at 1: more replicas would be independent hubs. Kafka clients in the cluster use
# polylog.<namespace>.svc:9093. External clients need another listener, with its own `advertised` address and Service.
# For the files of `polylog init --fleet`, use kubernetes-fleet.yaml.
apiVersion: v1
kind: ConfigMap
metadata:
  name: polylog
data:
  polylog.toml: |
    [server]
    data_dir = "/var/lib/polylog"

    [[listener]]
    name = "kafka"
    protocol = "kafka"
    bind = "0.0.0.0:9093"
    # Qualified with the namespace, so that clients in other namespaces can resolve it.
    advertised = "polylog.${POD_NAMESPACE}.svc:9093"
    tls = { cert = "/etc/polylog-secrets/hub.pem", key = "/etc/polylog-secrets/hub.key" }
    auth = ["scram-sha-256", "scram-sha-512", "plain"]

    [[listener]]
    name = "mqtt"
    protocol = "mqtt"
    bind = "0.0.0.0:8883"
    tls = { cert = "/etc/polylog-secrets/hub.pem", key = "/etc/polylog-secrets/hub.key" }
    auth = ["scram-sha-256", "scram-sha-512", "plain"]

    [[listener]]
    name = "mqtt-ws"
    protocol = "mqtt-ws"
    bind = "0.0.0.0:8084"
    tls = { cert = "/etc/polylog-secrets/hub.pem", key = "/etc/polylog-secrets/hub.key" }
    auth = ["scram-sha-256", "scram-sha-512", "plain"]

    [[listener]]
    name = "admin"
    protocol = "http"
    bind = "0.0.0.0:9643"
    tls = { cert = "/etc/polylog-secrets/hub.pem", key = "/etc/polylog-secrets/hub.key" }
    auth = ["plain"]

    # For the polylog command inside the pod.
    [[listener]]
    name = "local"
    protocol = "http"
    bind = "127.0.0.1:9640"
    auth = ["plain"]

    [[user]]
    name = "admin"
    role = "admin"

    [log]
    format = "json"
---
apiVersion: v1
kind: Service
metadata:
  name: polylog
spec:
  selector:
    app.kubernetes.io/name: polylog
  ports:
    - { name: kafka, port: 9093, targetPort: kafka }
    - { name: mqtt, port: 8883, targetPort: mqtt }
    - { name: mqtt-ws, port: 8084, targetPort: mqtt-ws }
    - { name: admin, port: 9643, targetPort: admin }
---
apiVersion: v1
kind: Service
metadata:
  name: polylog-pods
spec:
  clusterIP: None
  # Keeps the pod's DNS name resolvable while it starts.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: polylog
  ports:
    - { name: admin, port: 9643, targetPort: admin }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: polylog
spec:
  serviceName: polylog-pods
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: polylog
  template:
    metadata:
      labels:
        app.kubernetes.io/name: polylog
      # The scrape job needs ca.pem, the server name, and the credentials of a user with the viewer role.
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/scheme: https
        prometheus.io/port: "9643"
        prometheus.io/path: /metrics
    spec:
      # Shutdown takes up to 5 s.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: polylog
          image: polylog
          imagePullPolicy: IfNotPresent
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: { fieldPath: metadata.namespace }
            - name: POLYLOG__USER__ADMIN__PASSWORD_FILE
              value: /etc/polylog-secrets/admin.password
          ports:
            - { name: kafka, containerPort: 9093 }
            - { name: mqtt, containerPort: 8883 }
            - { name: mqtt-ws, containerPort: 8084 }
            - { name: admin, containerPort: 9643 }
          # The admin listener opens last, so /health/live responds only after recovery, with every listener bound.
          # Use /health/ready for alerts, not probes: it also fails on low disk space or one corrupt partition, which
          # would cut clients off from the only pod, and operators from the API that frees space.
          # The startup probe allows ten minutes for crash recovery.
          startupProbe:
            httpGet: { path: /health/live, port: admin, scheme: HTTPS }
            periodSeconds: 2
            failureThreshold: 300
          readinessProbe:
            httpGet: { path: /health/live, port: admin, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: { path: /health/live, port: admin, scheme: HTTPS }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          resources:
            requests: { cpu: 250m, memory: 256Mi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - { name: data, mountPath: /var/lib/polylog }
            - { name: config, mountPath: /etc/polylog }
            - { name: secrets, mountPath: /etc/polylog-secrets, readOnly: true }
      volumes:
        # A renewed certificate takes effect without a restart. Mode 288 is octal 0440.
        - name: secrets
          secret: { secretName: polylog, defaultMode: 288 }
        - name: config
          configMap:
            name: polylog
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
