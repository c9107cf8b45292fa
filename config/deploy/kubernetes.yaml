# Usage: kubectl apply -f config/deploy/kubernetes.yaml
# Keep `replicas` at 1: more replicas would be independent hubs. Kafka clients in the cluster use
# polylog.<namespace>.svc:9092. External clients need another listener, with its own `advertised` address and Service.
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
    bind = "0.0.0.0:9092"
    # Qualified with the namespace, so that clients in other namespaces can resolve it.
    advertised = "polylog.${POD_NAMESPACE}.svc:9092"
    anonymous = true

    [[listener]]
    name = "mqtt"
    protocol = "mqtt"
    bind = "0.0.0.0:1883"
    anonymous = true

    [[listener]]
    name = "mqtt-ws"
    protocol = "mqtt-ws"
    bind = "0.0.0.0:8083"
    anonymous = true

    [[listener]]
    name = "admin"
    protocol = "http"
    bind = "0.0.0.0:9640"
    anonymous = true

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
    - { name: kafka, port: 9092, targetPort: kafka }
    - { name: mqtt, port: 1883, targetPort: mqtt }
    - { name: mqtt-ws, port: 8083, targetPort: mqtt-ws }
    - { name: admin, port: 9640, targetPort: admin }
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
    - { name: admin, port: 9640, targetPort: admin }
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
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9640"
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
          ports:
            - { name: kafka, containerPort: 9092 }
            - { name: mqtt, containerPort: 1883 }
            - { name: mqtt-ws, containerPort: 8083 }
            - { name: admin, containerPort: 9640 }
          # The admin listener opens last, so /health/live responds only after recovery, with every listener bound.
          # Use /health/ready for alerts, not probes: it also fails on low disk space or one corrupt partition, which
          # would cut clients off from the only pod, and operators from the API that frees space.
          # The startup probe allows ten minutes for crash recovery.
          startupProbe:
            httpGet: { path: /health/live, port: admin }
            periodSeconds: 2
            failureThreshold: 300
          readinessProbe:
            httpGet: { path: /health/live, port: admin }
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: { path: /health/live, port: admin }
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
      volumes:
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
