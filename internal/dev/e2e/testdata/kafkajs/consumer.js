// node consumer.js BROKERS TOPIC prints the partition and offset of each record. KafkaJS has its defaults and no codec.
const { Kafka, logLevel } = require('kafkajs')

const [brokers, topic] = process.argv.slice(2)
const consumer = new Kafka({ brokers: brokers.split(','), logLevel: logLevel.NOTHING }).consumer({ groupId: topic })

consumer.on(consumer.events.CRASH, ({ payload }) => {
  if (!payload.restart) {
    console.error(payload.error)
    process.exit(1)
  }
})

async function main() {
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  await consumer.run({ eachMessage: async ({ partition, message }) => console.log(`${partition}/${message.offset}`) })
}

main()
