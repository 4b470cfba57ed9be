// A client that uses @platformatic/kafka, whose 1.x releases send only the flexible versions of the group requests.
//   platformatic.mjs produce BOOTSTRAP TOPIC CODEC       produces the lines of stdin
//   platformatic.mjs member '{"servers", "topic", ...}'  is a group member, as member.py describes it
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'

// `import` ignores NODE_PATH.
const { Consumer, Producer } = await import(createRequire(import.meta.url).resolve('@platformatic/kafka'))

const FETCH_WAIT_MS = 200

async function produce(servers, topic, compression) {
  const lines = readFileSync(0).toString('latin1').split('\n').slice(0, -1)
  const messages = lines.map((line) => ({ topic, value: Buffer.from(line, 'latin1') }))
  const producer = new Producer({ clientId: 'producer', bootstrapBrokers: servers.split(','), autocreateTopics: true })
  for (let at = 0; at < messages.length; at += 500) {
    await producer.send({ compression, acks: -1, messages: messages.slice(at, at + 500) })
  }
  await producer.close()
}

async function member(json) {
  const options = JSON.parse(json)
  const consumer = new Consumer({
    clientId: 'member',
    bootstrapBrokers: options.servers.split(','),
    groupId: options.group,
    sessionTimeout: options.session,
    heartbeatInterval: 1000,
    maxWaitTime: FETCH_WAIT_MS,
  })
  // A fetch that is in flight still delivers revoked partitions, so an assignment holds only once that has returned.
  let pending
  consumer.on('consumer:group:join', ({ assignments }) => {
    const line = ['h', ...assignments.flatMap(({ partitions }) => partitions)].join(' ')
    pending = setTimeout(console.log, 10 * FETCH_WAIT_MS, line)
  })
  consumer.on('consumer:group:rebalance', () => {
    clearTimeout(pending)
    console.log('h')
  })
  const stream = await consumer.consume({
    topics: [options.topic],
    mode: 'committed',
    fallbackMode: options.reset,
    autocommit: 500,
  })
  // Closing can lose the last commit, so a record counts as read only once it is committed.
  const uncommitted = new Set()
  stream.on('data', (message) => uncommitted.add(message))
  stream.on('autocommit', (_error, commits = []) => {
    for (const message of uncommitted) {
      if (!commits.some(({ partition, offset }) => partition === message.partition && offset > message.offset)) continue
      console.log(`r ${message.partition} ${message.offset} ${message.value}`)
      uncommitted.delete(message)
    }
  })
  await once(process, 'SIGTERM')
  await consumer.close(true)
}

const [command, ...args] = process.argv.slice(2)
process.on('uncaughtException', (error) => {
  console.error([error, ...(error.errors ?? [])].join('; '))
  process.exit(1)
})
await { produce, member }[command](...args)
