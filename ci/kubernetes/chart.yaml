# Apache Kafka with more of what charts have: a dedicated controller, a sidecar before the broker, a
# shell as PID 1, a liveness probe, and a second listener for clients. For `deploy`.
apiVersion: v1
kind: Service
metadata: { name: chart }
spec: { clusterIP: None, publishNotReadyAddresses: true, selector: { app: chart } }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: chart }
data:
  CLASSPATH: /opt/kafka/libs/*
  JAVA_TOOL_OPTIONS: -Xmx512m -XX:+UseSerialGC -XX:TieredStopAtLevel=1
  START: |
    cat >/tmp/server.properties <<END
    $SETTINGS
    controller.quorum.voters=100@controller-0.chart:9094
    controller.listener.names=CONTROLLER
    listener.security.protocol.map=INSIDE:PLAINTEXT,CLIENT:PLAINTEXT,PEERS:PLAINTEXT,CONTROLLER:PLAINTEXT
    log.dirs=/data/log
    END
    if [ ! -e /data/log/meta.properties ]; then
      java kafka.tools.StorageTool format -t 4L6g3nShT-eMCtK--X86sw -c /tmp/server.properties
    fi
    java kafka.Kafka /tmp/server.properties &
    trap 'kill $!; wait $!' TERM
    wait $!
---
apiVersion: v1
kind: PersistentVolume
metadata: { generateName: controller- }
spec:
  storageClassName: controller
  capacity: { storage: 1Gi }
  accessModes: [ReadWriteOnce]
  hostPath: { path: /var/lib/controller, type: DirectoryOrCreate }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: controller }
spec:
  serviceName: chart
  selector: { matchLabels: { role: controller } }
  template:
    metadata: { labels: { app: chart, role: controller } }
    spec:
      nodeSelector: { kubernetes.io/hostname: node1 }
      containers:
        - name: controller
          image: harness-kafka:4.3.1
          command: [sh, -ec, $(START)]
          envFrom: [{ configMapRef: { name: chart } }]
          env:
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - name: SETTINGS
              value: |
                process.roles=controller
                node.id=100
                listeners=CONTROLLER://:9094
          readinessProbe: { tcpSocket: { port: 9094 }, periodSeconds: 3 }
          resources: { requests: { cpu: 150m } }
          volumeMounts: [{ name: data, mountPath: /data, subPathExpr: $(NAMESPACE) }]
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        storageClassName: controller
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 1Gi } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: chart }
spec:
  serviceName: chart
  replicas: 3
  podManagementPolicy: Parallel
  selector: { matchLabels: { role: broker } }
  template:
    metadata: { labels: { app: chart, role: broker } }
    spec:
      securityContext: { runAsNonRoot: true, runAsUser: 1001, fsGroup: 1001 }
      containers:
        - { name: sidecar, image: localhost/pause:1 }
        - name: broker
          image: harness-kafka:4.3.1
          command: [sh, -ec, $(START)]
          envFrom: [{ configMapRef: { name: chart } }]
          env:
            - name: ID
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
            - name: SETTINGS
              value: |
                process.roles=broker
                node.id=1$(ID)
                listeners=INSIDE://:9091,CLIENT://:9092,PEERS://:9093
                advertised.listeners=INSIDE://chart-$(ID).chart:9091,CLIENT://@ADVERTISED@,PEERS://chart-$(ID).chart:9093
                inter.broker.listener.name=PEERS
          ports:
            - { name: inside, containerPort: 9091 }
            - { name: interbroker, containerPort: 9093 }
          startupProbe: { tcpSocket: { port: inside }, periodSeconds: 3, failureThreshold: 100 }
          livenessProbe: { tcpSocket: { port: inside } }
          resources: { requests: { cpu: 150m } }
          volumeMounts: [{ name: data, mountPath: /data }]
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
