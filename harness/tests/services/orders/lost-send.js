// KafkaJS 2.2.4 reports a send as successful although it has not written all of it. Its retry
// skips every broker that has responded already, also one that has since become a leader.
//
//   harness exec --target kafka --nemesis none -- node lost-send.js
//
// It exits with 0 if it has shown that.
const { execFileSync } = require('node:child_process')
const { Kafka, logLevel } = require('kafkajs')
const kafka = new Kafka({ brokers: process.env.KAFKA_BOOTSTRAP_SERVERS.split(','), logLevel: logLevel.NOTHING })
const topic = 'lost-send'
const fault = (...words) => execFileSync('harness', ['fault', ...words], { stdio: 'inherit' })

async function main() {
  const [admin, producer] = [kafka.admin(), kafka.producer()]
  await Promise.all([admin.connect(), producer.connect()])
  const replicaAssignment = [{ partition: 0, replicas: [1, 2, 3] }, { partition: 1, replicas: [2, 1, 3] }]
  await admin.createTopics({ topics: [{ topic, replicaAssignment }], waitForLeaders: false })
  const messages = [0, 1].map((partition) => ({ partition, value: 'x' }))
  await producer.send({ topic, messages })

  // Broker 1 takes partition 1 over, and broker 2 is back to refuse it.
  fault('stop', '--leader', `${topic}:1`)
  fault('heal')
  await producer.send({ topic, messages })

  const ends = await admin.fetchTopicOffsets(topic)
  console.log('both sends succeeded, and the partitions end at', ends.map((it) => it.high))
  process.exit(ends.some((it) => it.high < 2) ? 0 : 1)
}
main().catch((error) => { console.error(error); process.exit(2) })
