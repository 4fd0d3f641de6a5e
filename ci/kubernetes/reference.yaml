# The reference broker as a chart would deploy it: not root, with a read-only root file system and a
# readiness probe. `deploy` fills in the advertised address.
apiVersion: v1
kind: Service
metadata: { name: reference }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: reference }
  ports: [{ port: 9092 }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: reference }
spec:
  serviceName: reference
  replicas: 3
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: reference } }
  template:
    metadata: { labels: { app: reference } }
    spec:
      shareProcessNamespace: false
      securityContext: { runAsNonRoot: true, runAsUser: 1001, fsGroup: 1001 }
      containers:
        - name: broker
          image: localhost/broker:1
          env:
            - name: ID
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
          command: [/usr/bin/broker]
          args:
            - --id=$(ID)
            - --data-dir=/data
            - --voters=0@reference-0.reference:9094,1@reference-1.reference:9094,2@reference-2.reference:9094
            - --client-listen=0.0.0.0:9092
            - --client-advertised=@ADVERTISED@
            - --replication-listen=0.0.0.0:9093
            - --replication-advertised=reference-$(ID).reference:9093
            - --controller-listen=0.0.0.0:9094
            - --admin-listen=0.0.0.0:9095
          readinessProbe: { tcpSocket: { port: 9092 }, periodSeconds: 3 }
          resources: { requests: { cpu: 150m } }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: tmp, emptyDir: {} }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
