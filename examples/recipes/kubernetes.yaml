# Three replicas of an application with an embedded store. Replace the image, and create the secret once:
#
#   replkv secret cluster.secret && kubectl create secret generic app --from-file=secret=cluster.secret
#
# A pod without an address is missing from the name. While no pod with data runs, as after scaling to zero, add at most
# two pods with new volumes. Three could bootstrap a second cluster while the others wait for their volumes.
#
# If the first deploy had a wrong image, correct it, and then delete the pods that have the wrong one. They are in the
# name and never answer, so no cluster is bootstrapped, and the update waits forever.
#
# docs/kubernetes.md says how to scale. To run one replica alone, leave out the settings for voters and joining.
apiVersion: v1
kind: Service
metadata:
  name: app-members
spec:
  clusterIP: None # headless: the name resolves to the addresses of all pods
  publishNotReadyAddresses: true # otherwise it could hide every member that has data
  selector: {app: app}
  ports:
    - {name: members, port: 7000}
---
apiVersion: v1
# Clients use this name. It leads only to ready pods, whereas app-members also has starting pods and those on dead nodes.
kind: Service
metadata:
  name: app-clients
spec:
  selector: {app: app}
  ports:
    - {name: clients, port: 7000}
---
apiVersion: policy/v1
# This keeps drains from evicting two members at once. It does not limit updates, scaling or kubectl delete.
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
  # A single member never becomes ready. With Parallel, an update cannot rely on minReadySeconds. It waits only for
  # /readyz of the pods that it has replaced, so begin it while all pods are ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: app}
  template:
    metadata:
      labels: {app: app}
    spec:
      terminationGracePeriodSeconds: 30 # for db.Shutdown
      securityContext: # with that of the container, this meets the Pod Security Standard "restricted"
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {type: RuntimeDefault}
        fsGroup: 65532 # lets an unprivileged user write to the volume
        fsGroupChangePolicy: OnRootMismatch
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname # each member on its own machine
              labelSelector:
                matchLabels: {app: app}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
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
            requests: {cpu: 250m, memory: 1Gi}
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
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
