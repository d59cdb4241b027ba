# One bus on a volume that moves with it: docs/operating.md#move-to-another-machine
apiVersion: v1
kind: Service
metadata: {name: storybus}
spec:
  selector: {app: storybus}
  ports: [{name: http, port: 8787}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: storybus}
spec:
  serviceName: storybus
  replicas: 1 # A second replica would be a separate, empty bus.
  selector:
    matchLabels: {app: storybus}
  template:
    metadata:
      labels: {app: storybus}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: storybus
          image: localhost/storybus:0.16.0 # Push it to your registry, and name that here.
          # Behind an ingress, add --proxy with the network of its pods, such as 10.244.0.0/16.
          args: [serve, --public-url, "http://storybus:8787", --archive-bytes, 8GiB]
          ports: [{name: http, containerPort: 8787}]
          volumeMounts: [{name: data, mountPath: /data}]
          # Not /healthz: it fails on a full disk, when consumers must still reach the bus.
          readinessProbe:
            httpGet: {path: /v1/.well-known/oauth-authorization-server, port: http}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            readOnlyRootFilesystem: true
          resources:
            requests: {cpu: 250m, memory: 256Mi}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        storageClassName: replicated # Yours: block storage with synchronous replicas.
        accessModes: [ReadWriteOncePod]
        resources:
          requests: {storage: 20Gi}
