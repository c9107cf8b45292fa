# Runs the files of `polylog init --fleet --host NAME`. See docs/operations/deployment.md. In that directory:
#   kubectl create secret generic polylog-fleet --from-file=polylog.toml --from-file=hub.pem --from-file=hub.key --from-file=ca.pem
#   kubectl apply -f kubernetes-fleet.yaml
# Point NAME at the Service's external address. Keep `replicas` at 1: more replicas would be independent hubs.
apiVersion: v1
kind: Service
metadata:
  name: polylog-fleet
  annotations:
    # On AWS, a Network Load Balancer is internal by default. Remove this if the devices are in your VPC.
    service.beta.kubernetes.io/aws-load-balancer-scheme: internet-facing
    # A Classic Load Balancer would close a connection after 60 idle seconds, which is the usual keep alive.
    service.beta.kubernetes.io/aws-load-balancer-connection-idle-timeout: "3600"
spec:
  type: LoadBalancer
  # Keeps the devices' addresses, by which the hub limits failed logins. A Classic Load Balancer still hides them.
  externalTrafficPolicy: Local
  selector:
    app.kubernetes.io/name: polylog-fleet
  ports:
    - { name: kafka, port: 9093 }
    - { name: mqtt, port: 8883 }
    - { name: mqtt-ws, port: 8084 }
    - { name: admin, port: 9643 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: polylog-fleet
spec:
  serviceName: polylog-fleet
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: polylog-fleet
  template:
    metadata:
      labels:
        app.kubernetes.io/name: polylog-fleet
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 90
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: polylog
          image: polylog
          imagePullPolicy: IfNotPresent
          # The data directory is relative to this one.
          workingDir: /var/lib/polylog
          # Balancers forget an idle connection: Azure's after 4 minutes, and a Network Load Balancer after 350 s.
          # Each variable names a listener of polylog.toml. Remove it if you remove that listener.
          env:
            - { name: POLYLOG__LISTENER__MQTT__TCP_KEEPALIVE, value: 3m }
            - { name: POLYLOG__LISTENER__MQTT_WS__TCP_KEEPALIVE, value: 3m }
          ports:
            - { name: admin, containerPort: 9643 }
          # Allows ten minutes for crash recovery.
          startupProbe:
            httpGet: { path: /health/live, port: admin, scheme: HTTPS }
            periodSeconds: 2
            failureThreshold: 300
          # There is no probe of /health/ready, which would cut off all devices because of one partition.
          livenessProbe:
            httpGet: { path: /health/live, port: admin, scheme: HTTPS }
            periodSeconds: 10
            timeoutSeconds: 5
          resources:
            requests: { cpu: 250m, memory: 1Gi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/polylog }
            - { name: config, mountPath: /etc/polylog, readOnly: true }
      volumes:
        # Mode 288 is octal 0440.
        - name: config
          secret: { secretName: polylog-fleet, defaultMode: 288 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
