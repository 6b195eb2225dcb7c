// The steady load of tests/clients/README.md with kafkajs.
const { Kafka, Partitioners, logLevel } = require('kafkajs')
const { readFileSync } = require('node:fs')
const { setTimeout: sleep } = require('node:timers/promises')

const [bootstrap, authorities, username, password, topic] = process.argv.slice(2)
const retry = { retries: Number.MAX_SAFE_INTEGER, maxRetryTime: 1000 }
const kafka = new Kafka({
  brokers: bootstrap.split(','),
  ssl: { ca: [readFileSync(authorities, 'utf8')] },
  sasl: { mechanism: 'scram-sha-512', username, password },
  retry: { maxRetryTime: retry.maxRetryTime },
  logLevel: logLevel.WARN,
  logCreator: () => ({ namespace, log }) => console.error(log.timestamp, namespace, log.message, log.error ?? ''),
})

const fail = error => console.log('failed', String(error))

async function produce() {
  const producer = kafka.producer({ idempotent: true, retry, createPartitioner: Partitioners.DefaultPartitioner })
  await producer.connect()
  process.stdin.resume()
  for (let number = 0; !process.stdin.readableEnded; number++) {
    const value = `record ${number}`
    await producer.send({ topic, messages: [{ value, partition: number % 3 }] })
    console.log('acknowledged', value)
    await sleep(100)
  }
  console.log('flushed')
}

async function consume() {
  const consumer = kafka.consumer({ groupId: `${topic}-classic` })
  consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || fail(payload.error))
  await consumer.connect()
  await consumer.subscribe({ topic })
  await consumer.run({ eachMessage: async ({ message }) => console.log('classic', message.value.toString()) })
}

produce().catch(fail)
consume().catch(fail)
