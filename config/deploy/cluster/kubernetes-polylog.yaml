apiVersion: v1
kind: Service
metadata:
  name: polylog
spec:
  selector:
    app.kubernetes.io/name: polylog
  ports:
    - { name: kafka, port: 9093 }
    - { name: mqtt, port: 8883 }
    - { name: admin, port: 9643 }
---
apiVersion: v1
kind: Service
metadata:
  name: polylog-pods
spec:
  clusterIP: None
  # Peers must reach a node while it catches up, and while it hands over its leaderships.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: polylog
  ports:
    - { name: peer, port: 9641 }
    - { name: kafka, port: 9093 }
    - { name: admin, port: 9643 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: polylog
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: polylog
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: polylog
spec:
  serviceName: polylog-pods
  replicas: 3
  ordinals: { start: 1 }
  # After a full stop, a node can need the others to become ready. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: polylog
  template:
    metadata:
      labels:
        app.kubernetes.io/name: polylog
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: polylog
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      # Creates the cluster unless it exists. Concurrent runs are safe, and Kubernetes retries until etcd has a quorum.
      initContainers:
        - name: init
          image: polylog
          args: [cluster, init, --config, /etc/polylog/polylog.toml]
          env: &environment
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: { fieldPath: metadata.namespace }
            - name: POLYLOG__SERVER__NODE_ID
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
            - name: PEER_SECRET
              valueFrom:
                secretKeyRef: { name: polylog-peer, key: PEER_SECRET }
            - { name: POLYLOG__USER__ADMIN__PASSWORD_FILE, value: "/etc/polylog-secrets/admin.password" }
            - { name: POLYLOG_HOST, value: "$(POD_NAME).polylog-pods.$(POD_NAMESPACE).svc" }
            - { name: POLYLOG_OUTSIDE, value: "localhost:$(POLYLOG__SERVER__NODE_ID)9094" }
            - { name: ETCD_DOMAIN, value: ".etcd.$(POD_NAMESPACE).svc" }
          securityContext: &security
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts: &mounts
            - { name: data, mountPath: /var/lib/polylog }
            - { name: config, mountPath: /etc/polylog }
            - { name: secrets, mountPath: /etc/polylog-secrets, readOnly: true }
      containers:
        - name: polylog
          image: polylog
          env: *environment
          securityContext: *security
          volumeMounts: *mounts
          ports:
            - { name: admin, containerPort: 9643 }
          startupProbe:
            httpGet: { path: /health/live, port: admin, scheme: HTTPS }
            periodSeconds: 2
            failureThreshold: 300
          # Ready means registered and back in sync. Rolling updates and the disruption budget depend on this.
          readinessProbe:
            httpGet: { path: /health/ready, port: admin, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: { path: /health/live, port: admin, scheme: HTTPS }
            periodSeconds: 10
            timeoutSeconds: 5
          resources:
            requests: { cpu: 500m, memory: 512Mi }
            limits: { memory: 2Gi }
      volumes:
        - name: config
          configMap: { name: polylog }
        # Mode 288 is octal 0440.
        - name: secrets
          secret: { secretName: polylog, defaultMode: 288 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
