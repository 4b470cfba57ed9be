// A pool of worker threads, each with a kafkajs producer, sends orders to the brokers. Afterwards kcat reads them all
// back. Usage: `orders.js BROKERS`
const { Worker, isMainThread, workerData } = require('worker_threads')
const { spawnSync } = require('child_process')
const { Kafka, logLevel } = require('kafkajs')

const brokers = process.argv[2]
const [topic, partitions, workers] = ['orders', 3, 3]
const kafka = () => new Kafka({ brokers: brokers.split(','), logLevel: logLevel.ERROR, retry: { retries: 50 } })
const tell = (operation) => console.log(JSON.stringify(operation))

async function produce (worker) {
  const producer = kafka().producer()
  await producer.connect()
  for (let n = 0; n < 100; n++) {
    const order = `${worker}-${n}`
    await producer.send({ topic, acks: -1, messages: [{ key: order, value: `sold ${n}` }] })
    tell({ f: 'write', key: order, in: `sold ${n}` })
    await new Promise((resolve) => setTimeout(resolve, 20))
  }
  await producer.disconnect()
}

async function load () {
  const admin = kafka().admin()
  await admin.connect()
  await admin.createTopics({ topics: [{ topic, numPartitions: partitions, replicationFactor: 3 }] })
  await admin.disconnect()
  const pool = [...Array(workers).keys()].map((worker) => new Promise((resolve, reject) => {
    new Worker(__filename, { argv: [brokers], workerData: worker }).on('error', reject).on('exit', resolve)
  }))
  await Promise.all(pool)
}

function readBack () {
  const found = new Map()
  const consume = ['-C', '-e', '-q', '-b', brokers, '-t', topic, '-o', 'beginning', '-f', '%k=%s\n']
  const { status, stdout } = spawnSync('kcat', consume, { stdio: ['ignore', 'pipe', 'inherit'] })
  if (status !== 0) process.exit(1)
  for (const line of stdout.toString().split('\n').slice(0, -1)) {
    const [order, value] = line.split('=')
    found.set(order, value)
  }
  for (let worker = 0; worker < workers; worker++) {
    for (let n = 0; n < 100; n++) tell({ f: 'read', key: `${worker}-${n}`, out: found.get(`${worker}-${n}`) ?? null })
  }
}

const job = !isMainThread ? produce(workerData) : process.env.WAVETANK_PHASE === 'load' ? load() : readBack()
Promise.resolve(job).catch((why) => {
  console.error(why)
  process.exit(1)
})
