# A cluster of three nodes without Helm: kubectl apply -f rucket.yaml, in the namespace `default`.
#
# Choose the secrets here, and the image and the size below. `make chart-files` makes all that follows this
# Secret of the chart in infra/charts/rucket, which can do more: docs/operations/deploy-kubernetes.md
apiVersion: v1
kind: Secret
metadata: {name: rucket}
stringData:
  access_key: admin
  secret_key: change-me                                       # openssl rand -hex 20
  cluster_secret: change-me-to-32-or-more-characters          # openssl rand -hex 32
---
# Source: rucket/templates/poddisruptionbudget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rucket
  labels:
    helm.sh/chart: rucket-0.2.0
    app.kubernetes.io/name: rucket
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: rucket
      app.kubernetes.io/instance: rucket

---
# Source: rucket/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: rucket
  labels:
    helm.sh/chart: rucket-0.2.0
    app.kubernetes.io/name: rucket
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
automountServiceAccountToken: false
---
# Source: rucket/templates/configmap.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: rucket
  labels:
    helm.sh/chart: rucket-0.2.0
    app.kubernetes.io/name: rucket
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
data:
  rucket.toml: |
    [cluster]
    expect_nodes = 3
    discover = "dns:rucket-headless.default.svc.cluster.local:9002"
    
    [logging]
    format = "json"
    
    [metrics]
    bind = "0.0.0.0"
    port = 9001
    
    [server]
    bind = "0.0.0.0:9000"
    region = "us-east-1"
    
    [storage]
    data_dir = "/data"
    finish_upgrades = "manual"
    
  prepare_pod.py: |
    """Runs before the server of each pod of a cluster.
    
    It writes the pod's settings, with its failure domain. A pod that comes later, because there are
    more replicas now, has the cluster add its node; the first three begin a cluster, or find theirs.
    """
    
    from __future__ import annotations
    
    import json
    import os
    import ssl
    import subprocess
    import sys
    import time
    import urllib.request
    from pathlib import Path
    from typing import Any
    
    FOUNDER_COUNT = 3
    LOOK_S = 2
    API = Path("/var/run/secrets/kubernetes.io/serviceaccount")
    ZONE = "topology.kubernetes.io/zone"
    
    
    def main() -> None:
        """Returns once the server can start."""
        node = os.environ["NODE_NAME"]
        zone = read_zone(node)
        location = f"zone={zone},host={node[:64]}" if zone else f"host={node[:64]}"
        settings = Path("/config/rucket.toml").read_text()
        if "\nlocation = " not in settings:
            settings = settings.replace("[cluster]\n", f'[cluster]\nlocation = "{location}"\n', 1)
            say(f"failure domain: {location}")
        Path("/etc/rucket/rucket.toml").write_text(settings)
    
        release, _, number = os.environ["POD_NAME"].rpartition("-")
        if int(number) >= FOUNDER_COUNT:
            join([f"{release}-{each}" for each in range(FOUNDER_COUNT)])
    
    
    def read_zone(node: str) -> str:
        """The zone of a Kubernetes node; empty if it has none, or the pod may not ask."""
        if not (API / "token").exists():
            return ""
        request = urllib.request.Request(
            f"https://kubernetes.default.svc/api/v1/nodes/{node}",
            headers={"Authorization": f"Bearer {(API / 'token').read_text()}"},
        )
        trust = ssl.create_default_context(cafile=API / "ca.crt")
        with urllib.request.urlopen(request, timeout=10, context=trust) as answer:
            return str(json.load(answer)["metadata"].get("labels", {}).get(ZONE, ""))
    
    
    def join(founders: list[str]) -> None:
        """Returns once this node belongs to the cluster, or the cluster has yet to begin, with it."""
        own, address = os.environ["POD_NAME"], os.environ["POD_IP"]
        address = f"[{address}]:9002" if ":" in address else f"{address}:9002"
        is_waiting = False
        while True:
            if all(ask(name, "status").get("term") == 0 for name in founders):
                say("the cluster begins now, with this node")
                return
            for name in founders:
                nodes = [node["name"] for node in ask(name, "list-nodes").get("nodes", ())]
                if own in nodes:
                    say("this node belongs to the cluster")
                    return
                if nodes and ask(name, "add-node", f"{own}={address}"):
                    say(f"the cluster has added this node, at {address}")
                    return
            if not is_waiting:
                say(f"waiting for a quorum of the cluster of {', '.join(founders)}")
                is_waiting = True
            time.sleep(LOOK_S)
    
    
    def ask(pod: str, *command: str) -> dict[str, Any]:
        """What `rucket cluster` says of a pod; empty if that fails."""
        url = os.environ["PODS_URL"].format(pod)
        line = ["rucket", "cluster", *command, "-e", url, "-f", "json"]
        done = subprocess.run(line, capture_output=True, text=True, check=False)
        return dict(json.loads(done.stdout)) if done.returncode == 0 else {}
    
    
    def say(text: str) -> None:
        """For the log of the pod."""
        print(text, file=sys.stderr, flush=True)
    
    
    if __name__ == "__main__":
        main()
    

---
# Source: rucket/templates/serviceaccount.yaml
# The zone of a pod is a label of its Kubernetes node.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: default-rucket-zones
  labels:
    helm.sh/chart: rucket-0.2.0
    app.kubernetes.io/name: rucket
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
# Source: rucket/templates/serviceaccount.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: default-rucket-zones
  labels:
    helm.sh/chart: rucket-0.2.0
    app.kubernetes.io/name: rucket
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: default-rucket-zones}
subjects:
  - {kind: ServiceAccount, name: rucket, namespace: default}

---
# Source: rucket/templates/service.yaml
# Clients
apiVersion: v1
kind: Service
metadata:
  name: rucket
  labels:
    helm.sh/chart: rucket-0.2.0
    app.kubernetes.io/name: rucket
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: rucket
    app.kubernetes.io/instance: rucket
  ports:
    - name: s3
      port: 80
      targetPort: s3
---
# Source: rucket/templates/service.yaml
# Nodes find each other by it, before they are ready: they are once they have.
apiVersion: v1
kind: Service
metadata:
  name: rucket-headless
  labels:
    helm.sh/chart: rucket-0.2.0
    app.kubernetes.io/name: rucket
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: rucket
    app.kubernetes.io/instance: rucket
  ports:
    - {name: s3, port: 9000}
    - {name: metrics, port: 9001}
    - {name: metadata, port: 9002}
    - {name: objects, port: 9003}

---
# Source: rucket/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: rucket
  labels:
    helm.sh/chart: rucket-0.2.0
    app.kubernetes.io/name: rucket
    app.kubernetes.io/instance: rucket
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/managed-by: Helm
  annotations:
    checksum/pod: 84c4f5c18c23fc9eac0c62be3da849ea5b7ec1354a6821e078e50ca53a4c6c5c
spec:
  replicas: 3
  serviceName: rucket-headless
  podManagementPolicy: Parallel # nodes wait for each other at the first start
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels:
      app.kubernetes.io/name: rucket
      app.kubernetes.io/instance: rucket
  template:
    metadata:
      labels:
        app.kubernetes.io/name: rucket
        app.kubernetes.io/instance: rucket
      annotations:
        checksum/settings: de46c1ffe064ba8173a273a2922f09d5e4e8ccf04dc82c1d9cc7cb6f218de84c
        checksum/credentials: e0da8a1bc4a0eef9773284a300677fe950526fea159b3c12d2e141ee23f16917
    spec:
      serviceAccountName: rucket
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: rucket
              app.kubernetes.io/instance: rucket
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: rucket
              app.kubernetes.io/instance: rucket
      initContainers:
        - name: prepare
          image: rucket:0.2.0
          imagePullPolicy: IfNotPresent
          command: [python3, /config/prepare_pod.py]
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: PODS_URL, value: "http://{}.rucket-headless.default.svc.cluster.local:9000"}
            - name: RUCKET_ACCESS_KEY
              valueFrom: {secretKeyRef: {name: rucket, key: access_key}}
            - name: RUCKET_SECRET_KEY
              valueFrom: {secretKeyRef: {name: rucket, key: secret_key}}
          volumeMounts:
            - {name: config, mountPath: /config}
            - {name: settings, mountPath: /etc/rucket}
            - {name: tmp, mountPath: /tmp}
            - {name: kubernetes, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      containers:
        - name: rucket
          image: rucket:0.2.0
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          env:
            - name: RUCKET__AUTH__ACCESS_KEY
              valueFrom: {secretKeyRef: {name: rucket, key: access_key}}
            - name: RUCKET__AUTH__SECRET_KEY
              valueFrom: {secretKeyRef: {name: rucket, key: secret_key}}
            - name: RUCKET__CLUSTER__SECRET
              valueFrom: {secretKeyRef: {name: rucket, key: cluster_secret}}
          ports:
            - {name: s3, containerPort: 9000}
            - {name: metrics, containerPort: 9001}
            - {name: metadata, containerPort: 9002}
            - {name: objects, containerPort: 9003}
          lifecycle:
            preStop: {exec: {command: [sleep, "5"]}} # until Services lead no new connection here
          startupProbe:
            httpGet: {path: /minio/health/live, port: s3, scheme: HTTP}
            failureThreshold: 720
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /minio/health/live, port: s3, scheme: HTTP}
            failureThreshold: 6
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /minio/health/ready, port: s3, scheme: HTTP}
            failureThreshold: 2
            periodSeconds: 5
            timeoutSeconds: 6
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: settings, mountPath: /etc/rucket}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: config, configMap: {name: rucket}}
        - {name: settings, emptyDir: {}}
        -
          name: kubernetes
          projected:
            defaultMode: 0440
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 3600}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          app.kubernetes.io/name: rucket
          app.kubernetes.io/instance: rucket
      spec:
        accessModes:
          - ReadWriteOnce
        resources: {requests: {storage: 100Gi}}
