apiVersion: v1
kind: Service
metadata:
  name: etcd
spec:
  clusterIP: None
  # Members must resolve each other to form the quorum that makes them ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: etcd
  ports:
    - { name: client, port: 2379 }
    - { name: peer, port: 2380 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: etcd
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: etcd
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: etcd
spec:
  serviceName: etcd
  replicas: 3
  ordinals: { start: 1 }
  # One member cannot become ready alone. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: etcd
  template:
    metadata:
      labels:
        app.kubernetes.io/name: etcd
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: etcd
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: etcd
          image: gcr.io/etcd-development/etcd:v3.5.28
          command:
            - etcd
            - --name=$(POD_NAME)
            - --advertise-client-urls=https://$(POD_NAME).etcd.$(POD_NAMESPACE).svc:2379
            - --initial-advertise-peer-urls=https://$(POD_NAME).etcd.$(POD_NAMESPACE).svc:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --data-dir=/var/lib/etcd/data
            - --initial-cluster=etcd-1=https://etcd-1.etcd.$(POD_NAMESPACE).svc:2380,etcd-2=https://etcd-2.etcd.$(POD_NAMESPACE).svc:2380,etcd-3=https://etcd-3.etcd.$(POD_NAMESPACE).svc:2380
            - --listen-client-urls=https://0.0.0.0:2379
            - --listen-peer-urls=https://0.0.0.0:2380
            - --cert-file=/etc/etcd-secrets/etcd.pem
            - --key-file=/etc/etcd-secrets/etcd.key
            - --trusted-ca-file=/etc/etcd-secrets/etcd-ca.pem
            - --client-cert-auth
            - --peer-cert-file=/etc/etcd-secrets/etcd.pem
            - --peer-key-file=/etc/etcd-secrets/etcd.key
            - --peer-trusted-ca-file=/etc/etcd-secrets/etcd-ca.pem
            - --peer-client-cert-auth
            - --peer-cert-allowed-cn=etcd
            - --auto-compaction-retention=1h
            - --heartbeat-interval=50
            - --election-timeout=500
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: { fieldPath: metadata.namespace }
            - { name: ETCDCTL_ENDPOINTS, value: "https://localhost:2379" }
            - { name: ETCDCTL_CACERT, value: "/etc/etcd-secrets/etcd-ca.pem" }
            - { name: ETCDCTL_CERT, value: "/etc/etcd-secrets/etcd.pem" }
            - { name: ETCDCTL_KEY, value: "/etc/etcd-secrets/etcd.key" }
          ports:
            - { name: metrics, containerPort: 2381 }
          # There is no liveness probe, because restarts do not restore a lost quorum.
          readinessProbe:
            httpGet: { path: /health, port: metrics }
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: { cpu: 100m, memory: 256Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/etcd }
            - { name: secrets, mountPath: /etc/etcd-secrets, readOnly: true }
      volumes:
        # Mode 288 is octal 0440.
        - name: secrets
          secret: { secretName: etcd, defaultMode: 288 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 8Gi }
