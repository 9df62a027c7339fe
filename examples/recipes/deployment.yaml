# Three replicas without volumes. They survive the loss of all pods, because they restore themselves from an archive.
# Replace the image and the bucket, and create the secret once:
#
#   replkv secret cluster.secret
#   kubectl create secret generic store --from-file=secret=cluster.secret --from-file=credentials=$HOME/.aws/credentials
apiVersion: v1
kind: Service
metadata:
  name: store-members
spec:
  clusterIP: None # headless: the name stands for the addresses of all pods
  publishNotReadyAddresses: true # founders must see each other before they are ready
  selector: {app: store}
  ports:
    - {name: members, port: 7000}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: store
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: store}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: store
spec:
  replicas: 3
  minReadySeconds: 10
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0} # a voter hands its vote to the new pod
  selector:
    matchLabels: {app: store}
  template:
    metadata:
      labels: {app: store}
    spec:
      terminationGracePeriodSeconds: 30
      securityContext:
        fsGroup: 65532 # lets an unprivileged user write to the directory
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels: {app: store}
      containers:
        - name: store
          image: registry.example.com/replkv:1 # built from the Dockerfile
          args:
            - serve
            - --join=store-members:7000
            - --voters=3
            - --dir=/data/replkv
            - --metrics=:8080
            - --secret-file=/secrets/secret
            - --archive=s3://bucket/prod?region=eu-west-1&credentials-file=/secrets/credentials
            - --archive-restore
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
            - {name: secrets, mountPath: /secrets, readOnly: true}
      volumes:
        - name: data
          emptyDir: {}
        - name: secrets
          secret: {secretName: store}
