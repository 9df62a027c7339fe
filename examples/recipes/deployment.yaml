# Three replicas without volumes. They survive the loss of all pods, because they restore themselves from an archive.
# Replace the image and the bucket, and create the secret once:
#
#   replkv secret cluster.secret
#   kubectl create secret generic store --from-file=secret=cluster.secret --from-file=credentials=bucket.credentials
#
# bucket.credentials has the format of ~/.aws/credentials, but only one key, which can use nothing but this bucket.
# The path in the bucket is the namespace. An existing cluster must keep the path that it has, or it starts empty.
# docs/kubernetes.md says how to scale. To run one replica alone, leave out the settings for voters and joining, and
# replace the strategy with {type: Recreate}. Otherwise the new pod and the old one wait for each other in an update.
#
# It needs three worker nodes. The scheduler also counts dead and tainted nodes when it spreads the pods, so the third pod
# stays Pending while only two nodes can run it. Without that pod, no cluster is bootstrapped and nothing is restored.
# Delete a dead Node with kubectl delete node, and add a worker if fewer than three remain.
#
# If the first deploy had a wrong image, correct it, and then delete the ReplicaSet with the wrong one. Its pods are in
# the name and never answer, so no cluster is bootstrapped, and the rollout waits forever. Deleted singly, they come back.
# Do the same after a wrong bucket, because those pods never agree to bootstrap a cluster.
apiVersion: v1
kind: Service
metadata:
  name: store-members
spec:
  clusterIP: None # headless: the name resolves to the addresses of all pods
  publishNotReadyAddresses: true # initial members must see each other before they are ready
  selector: {app: store}
  ports:
    - {name: members, port: 7000}
---
apiVersion: v1
# Clients use this name. It leads only to ready pods, whereas store-members also has starting pods and those on dead nodes.
kind: Service
metadata:
  name: store-clients
spec:
  selector: {app: store}
  ports:
    - {name: clients, port: 7000}
---
apiVersion: policy/v1
# This keeps drains from evicting two members at once. It does not limit updates, scaling or kubectl delete.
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
  minReadySeconds: 10 # a pod that crashes soon after its start stops the rollout; drains do not wait for this
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0} # a voter hands its vote to the new pod
  selector:
    matchLabels: {app: store}
  template:
    metadata:
      labels: {app: store}
    spec:
      terminationGracePeriodSeconds: 30
      # A pod on a dead node is evicted after 30 s instead of 300, because it has no volume to wait for. Its successor
      # needs a worker without such a pod. The price: if two nodes are away for about 80 s, their directories are
      # deleted, and there is no quorum until you delete all pods. Remove these if your nodes can be away together.
      tolerations:
        - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
        - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
      securityContext: # with that of the container, this meets the Pod Security Standard "restricted"
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {type: RuntimeDefault}
        fsGroup: 65532 # lets an unprivileged user write to the directory
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          # Dead and tainted nodes count as empty ones, so no worker gets a second pod while there is such a node.
          # If Kubernetes knows only two nodes, two voters get the same one, and stay there. This prevents that, but
          # also a bootstrap or a restore on two nodes:
          # minDomains: 3
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels: {app: store}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway # the loss of a zone must not block its pods' successors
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
            - --replace-after=8s # below minReadySeconds, so a killed voter is replaced before a rollout kills the next
            - --dir=/data/replkv
            - --metrics=:8080
            - --secret-file=/secrets/secret
            - --archive=s3://bucket/$(NAMESPACE)?region=eu-west-1&credentials-file=/secrets/credentials
            - --archive-restore
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            # The token keeps the clusters of two namespaces apart. A token must never change, so an existing
            # cluster keeps the one that it has. If it has none, leave this variable out.
            - name: REPLKV_CLUSTER_TOKEN
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            # This is --zone. Kubernetes copies the label from the node since 1.35. Without it, the zone is empty,
            # and the leader cannot spread the votes. With an earlier release, set the zone yourself.
            - name: REPLKV_ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          resources: # see docs/sizing.md; the cache takes an eighth of the limit
            requests: {cpu: 250m, memory: 1Gi, ephemeral-storage: 10Gi}
            limits: {memory: 1Gi}
          ports:
            - {name: members, containerPort: 7000}
            - {name: probes, containerPort: 8080}
          readinessProbe: # passes once the next pod may be stopped; updates and drains rely on that
            httpGet: {path: /readyz, port: probes}
            timeoutSeconds: 5
          livenessProbe: # fails only if the store has stopped, never because of other members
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
