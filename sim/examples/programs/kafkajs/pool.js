// Benchmarks a pool of kafkajs workers, each awaiting one `send` at a time, and prints one line of JSON.
// Usage: `pool.js BROKERS key=value ..`. The keys and their defaults are listed below.
const { Worker, isMainThread, parentPort, workerData } = require('worker_threads')
const { PerformanceObserver, performance, constants } = require('perf_hooks')
const { readFileSync } = require('fs')
const { Kafka, CompressionTypes, CompressionCodecs, logLevel } = require('kafkajs')

const asked = {
  workers: 1,
  partitions: 4,
  sends: 20, // per worker
  records: 1000, // per send
  bytes: 37, // size of each record's value
  acks: -1,
  compression: 'None', // or GZIP, Snappy
  options: '', // extra producer options, such as lingerMs:25,batchSize:16777216
  topic: 'pool',
  charge: 0, // microseconds that a worker blocks per record, because computation takes no time in a simulation
  warm: 2 // warm-up sends before timing starts
}

// Returns this thread's CPU time in microseconds, or 0 if the system does not report it.
function processor () {
  try {
    return Number(readFileSync('/proc/thread-self/schedstat', 'latin1').split(' ')[0]) / 1000
  } catch {
    return 0
  }
}

// A clock that is comparable across threads.
const clock = () => performance.timeOrigin + performance.now()

function kafka ({ brokers }) {
  return new Kafka({ brokers: brokers.split(','), logLevel: logLevel.ERROR })
}

function block (us) {
  if (us > 0) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, us / 1000)
}

async function work (asked) {
  const { topic, records, bytes, acks, charge } = asked
  if (asked.compression === 'Snappy') CompressionCodecs[CompressionTypes.Snappy] = require('kafkajs-snappy')
  const compression = CompressionTypes[asked.compression]
  const options = asked.options.split(',').filter(Boolean).map((option) => option.split(':'))
  const producer = kafka(asked).producer(Object.fromEntries(options.map(([key, value]) => [key, Number(value)])))
  await producer.connect()
  const none = { requests: 0, young: 0, young_ms: 0, full: 0, full_ms: 0, longest: 0 }
  const told = { ...none, sends: [] }
  producer.on('producer.network.request', ({ payload }) => {
    if (payload.apiName === 'Produce') told.requests++
  })
  new PerformanceObserver((list) => {
    for (const { duration, detail } of list.getEntries()) {
      const kind = detail.kind === constants.NODE_PERFORMANCE_GC_MINOR ? 'young' : 'full'
      told[kind]++
      told[`${kind}_ms`] += duration
      told.longest = Math.max(told.longest, duration)
    }
  }).observe({ entryTypes: ['gc'] })
  const messages = Array.from({ length: records }, (_, n) => ({ value: Buffer.alloc(bytes, String(n)) }))
  const send = async () => {
    block(charge * records)
    await producer.send({ topic, acks, compression, messages })
  }
  for (let n = 0; n < asked.warm; n++) await send()
  parentPort.postMessage('ready')
  await new Promise((resolve) => parentPort.once('message', resolve))
  Object.assign(told, none)
  const used = processor()
  for (let n = 0; n < asked.sends; n++) {
    const began = clock()
    await send()
    told.sends.push(clock() - began)
  }
  told.processor = processor() - used
  told.until = clock()
  // Let the event loop deliver pending garbage collection entries.
  await new Promise((resolve) => setTimeout(resolve, 20))
  parentPort.postMessage(told)
  await producer.disconnect()
}

async function pool (asked) {
  const admin = kafka(asked).admin()
  await admin.connect()
  const topics = [{ topic: asked.topic, numPartitions: asked.partitions }]
  // Newly started brokers may not have a controller yet, and kafkajs does not wait for one.
  for (let left = 50; left > 0; left--) {
    try {
      if ((await admin.listTopics()).includes(asked.topic)) break
      await admin.createTopics({ topics, waitForLeaders: true })
      break
    } catch (why) {
      if (left === 1 || !why.retriable) throw why
      await new Promise((resolve) => setTimeout(resolve, 100))
    }
  }
  const workers = Array.from({ length: asked.workers }, () => new Worker(__filename, { workerData: asked }))
  const next = () => Promise.all(workers.map((worker) => new Promise((resolve, reject) => {
    worker.once('message', resolve).once('error', reject)
  })))
  await next()
  const [began, used] = [clock(), process.cpuUsage()]
  for (const worker of workers) worker.postMessage('go')
  const told = await next()
  const seconds = (Math.max(...told.map((w) => w.until)) - began) / 1000
  const { user, system } = process.cpuUsage(used)
  const stored = (await admin.fetchTopicOffsets(asked.topic)).reduce((sum, { offset }) => sum + Number(offset), 0)
  await admin.disconnect()

  const sum = (of) => told.reduce((sum, worker) => sum + of(worker), 0)
  const sends = told.flatMap((worker) => worker.sends).sort((a, b) => a - b)
  const records = sends.length * asked.records
  const round = (value) => Number(value.toPrecision(4))
  console.log(JSON.stringify({
    workers: asked.workers,
    records,
    stored,
    rate: Math.round(records / seconds),
    send_p50_ms: round(sends[sends.length >> 1]),
    requests_per_send: round(sum((w) => w.requests) / sends.length),
    thread_us_per_record: round(sum((w) => w.processor) / records),
    process_us_per_record: round((user + system) / records),
    young: sum((w) => w.young),
    young_ms: round(sum((w) => w.young_ms)),
    full: sum((w) => w.full),
    full_ms: round(sum((w) => w.full_ms)),
    collection_max_ms: round(Math.max(...told.map((w) => w.longest))),
    memory_mb: Math.round(process.memoryUsage().rss / 1e6)
  }))
}

if (isMainThread) {
  const [brokers, ...pairs] = process.argv.slice(2)
  for (const [key, value] of pairs.map((pair) => pair.split(/=(.*)/s))) {
    if (!(key in asked)) throw new Error(`there is no ${key}; there are ${Object.keys(asked).join(', ')}`)
    asked[key] = typeof asked[key] === 'number' ? Number(value) : value
  }
  pool({ brokers, ...asked }).catch((why) => {
    console.error(why)
    process.exit(1)
  })
} else {
  work(workerData)
}
