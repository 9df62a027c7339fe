# Three replicas of an application with an embedded store. Replace the image, and create the secret once:
#
#   replkv secret cluster.secret && kubectl create secret generic app --from-file=secret=cluster.secret
apiVersion: v1
kind: Service
metadata:
  name: app-members
spec:
  clusterIP: None # headless: the name stands for the addresses of all pods
  publishNotReadyAddresses: true # otherwise it could hide every member that has data
  selector: {app: app}
  ports:
    - {name: members, port: 7000}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: app
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: app}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: app
spec:
  serviceName: app-members
  replicas: 3
  podManagementPolicy: Parallel # a single member never becomes ready
  minReadySeconds: 10 # a pod with a new disk votes a few seconds after it is ready
  selector:
    matchLabels: {app: app}
  template:
    metadata:
      labels: {app: app}
    spec:
      terminationGracePeriodSeconds: 30 # for db.Shutdown
      securityContext:
        fsGroup: 65532 # lets an unprivileged user write to the volume
        fsGroupChangePolicy: OnRootMismatch
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname # each member on its own machine
              labelSelector:
                matchLabels: {app: app}
      containers:
        - name: app
          image: registry.example.com/app:1
          # Without Go code of your own, use the image of the Dockerfile, with:
          # args: [serve, --join, "app-members:7000", --voters, "3", --dir, /data/replkv, --metrics, ":8080"]
          env:
            - name: REPLKV_SECRET
              valueFrom:
                secretKeyRef: {name: app, key: secret}
          ports:
            - {name: members, containerPort: 7000}
            - {name: probes, containerPort: 8080}
          readinessProbe:
            httpGet: {path: /readyz, port: probes}
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: probes}
            timeoutSeconds: 5
            failureThreshold: 6
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
