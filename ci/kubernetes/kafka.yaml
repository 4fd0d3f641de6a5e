# Apache Kafka as a chart would deploy it: not root, with a read-only root file system and a
# readiness probe. `deploy` fills in the advertised address.
apiVersion: v1
kind: Service
metadata: { name: kafka }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: kafka }
  ports: [{ port: 9092 }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: kafka }
spec:
  serviceName: kafka
  replicas: 3
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: kafka } }
  template:
    metadata: { labels: { app: kafka } }
    spec:
      shareProcessNamespace: false
      securityContext: { runAsNonRoot: true, runAsUser: 1001, fsGroup: 1001 }
      containers:
        - name: broker
          image: harness-kafka:4.3.1
          env:
            - name: ID
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
            - { name: CLASSPATH, value: /opt/kafka/libs/* }
            - name: JAVA_TOOL_OPTIONS
              value: -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1
            - name: SETTINGS
              value: |
                process.roles=broker,controller
                node.id=$(ID)
                controller.quorum.voters=0@kafka-0.kafka:9094,1@kafka-1.kafka:9094,2@kafka-2.kafka:9094
                listeners=CLIENT://:9092,REPLICATION://:9093,CONTROLLER://:9094
                advertised.listeners=CLIENT://@ADVERTISED@,REPLICATION://kafka-$(ID).kafka:9093
                listener.security.protocol.map=CLIENT:PLAINTEXT,REPLICATION:PLAINTEXT,CONTROLLER:PLAINTEXT
                inter.broker.listener.name=REPLICATION
                controller.listener.names=CONTROLLER
                log.dirs=/data/log
                default.replication.factor=3
                min.insync.replicas=2
                offsets.topic.num.partitions=3
                transaction.state.log.num.partitions=3
          command: [sh, -ec]
          args:
            - |
              echo "$SETTINGS" >/tmp/server.properties
              if [ ! -e /data/log/meta.properties ]; then
                java kafka.tools.StorageTool format -t 4L6g3nShT-eMCtK--X86sw -c /tmp/server.properties
              fi
              exec java kafka.Kafka /tmp/server.properties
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
