// KafkaJS, written in JavaScript alone. Its codecs but gzip are packages of their own.

const fs = require('node:fs')
const readline = require('node:readline')
const { Kafka, CompressionCodecs, CompressionTypes, logLevel } = require('kafkajs')
const Lz4 = require('kafkajs-lz4')
const Snappy = require('kafkajs-snappy')
const { ZstdCodec } = require('zstd-codec')

const SECONDS_MAX = 50
const MOMENT_MS = 200

const common = {
  brokers: process.argv[2].split(','),
  clientId: 'kafkajs',
  logCreator: () => ({ label, log }) => console.error(label, log.message),
  logLevel: logLevel.WARN,
  retry: { retries: 60, maxRetryTime: 1000 },
}
let kafka = new Kafka(common)
let connected
const producers = new Map()
const members = new Map()

const encode = value => (value == null ? null : Buffer.from(value).toString('base64'))
const decode = value => (value == null ? null : Buffer.from(value, 'base64'))

// An object has each name once; several values of one name are an array.
const headersIn = headers => {
  const values = {}
  for (const [name, value] of headers) {
    values[name] = name in values ? [values[name], decode(value)].flat() : decode(value)
  }
  return values
}
const headersOut = headers =>
  Object.entries(headers ?? {}).flatMap(([name, values]) => [values].flat().map(value => [name, encode(value)]))

// Takes a record when somebody asks for one, and has the rest wait. The group must hear of the member meanwhile.
class Member {
  constructor(group) {
    this.consumer = kafka.consumer({
      groupId: group,
      sessionTimeout: 6000,
      heartbeatInterval: 300,
      maxWaitTimeInMs: 100,
      maxBytesPerPartition: 8 << 20,
      // It looks for a new coordinator only once it has given up on the old one.
      retry: { retries: 5, maxRetryTime: 1000 },
    })
    this.partitions = []
    this.rebalances = 0
    this.records = []
    this.wanted = 0
    this.taken = new Map()
    this.consumer.on(this.consumer.events.GROUP_JOIN, ({ payload }) => {
      this.partitions = Object.values(payload.memberAssignment).flat()
      this.rebalances += 1
    })
  }

  async join(topics) {
    await this.consumer.connect()
    await this.consumer.subscribe({ topics, fromBeginning: true })
    await this.consumer.run({
      autoCommit: false,
      eachMessage: async ({ topic, partition, message, heartbeat }) => {
        while (this.wanted === 0) {
          await sleep(10)
          await heartbeat()
        }
        this.wanted -= 1
        const { offset, key, value, headers, timestamp } = message
        this.taken.set(`${topic}/${partition}`, { topic, partition, offset: String(Number(offset) + 1) })
        this.records.push({
          topic,
          partition,
          offset: Number(offset),
          key: encode(key),
          value: encode(value),
          headers: headersOut(headers),
          timestamp: Number(timestamp),
        })
      },
    })
  }

  async take(count) {
    this.wanted = count
    await until('records', () => this.records.length === count)
    return this.records.splice(0)
  }

  async hold() {
    this.wanted = Infinity
    await sleep(MOMENT_MS)
    this.wanted = 0
    const records = this.records.splice(0)
    // Whoever has the partitions next reads them again.
    await this.commit().catch(error => console.error(error))
    return { partitions: this.partitions, rebalances: this.rebalances, records }
  }

  async commit() {
    const offsets = [...this.taken.values()]
    this.taken.clear()
    if (offsets.length > 0) await this.consumer.commitOffsets(offsets)
  }

  async leave() {
    // A record that waits would keep it from leaving.
    this.wanted = Infinity
    await this.consumer.disconnect()
  }
}

async function administrator() {
  if (!connected) {
    const admin = kafka.admin()
    await admin.connect()
    connected = admin
  }
  return connected
}

const sleep = ms => new Promise(resolve => setTimeout(resolve, ms))

async function until(what, isDone) {
  const deadline = Date.now() + SECONDS_MAX * 1000
  while (!isDone()) {
    if (Date.now() > deadline) throw new Error(`${what}: not within ${SECONDS_MAX} s`)
    await sleep(10)
  }
}

const commands = {
  async 'log-in'({ mechanism, user, password, ca }) {
    for (const client of [...producers.values(), connected]) await client?.disconnect()
    producers.clear()
    connected = undefined
    const oauthBearerProvider = async () => {
      const headers = { authorization: `Basic ${btoa(`${user}:secret`)}` }
      const response = await fetch(password, { method: 'POST', headers, body: new URLSearchParams({ grant_type: 'client_credentials' }) })
      return { value: (await response.json()).access_token }
    }
    const sasl = { mechanism: mechanism.toLowerCase(), username: user, password, oauthBearerProvider }
    // So long before a login ends it logs in again. By itself that is 10 s, and here logins are shorter.
    const reauthenticationThreshold = 1000
    kafka = new Kafka({ ...common, ssl: { ca: [fs.readFileSync(ca)] }, sasl, reauthenticationThreshold })
    await (await administrator()).listTopics()
  },
  async produce({ topic, codec, idempotent, records }) {
    if (!producers.has(idempotent)) {
      const producer = kafka.producer({ idempotent, maxInFlightRequests: 1 })
      await producer.connect()
      producers.set(idempotent, producer)
    }
    const messages = records.map(({ partition, key, value, headers, timestamp }) => ({
      partition,
      key: decode(key),
      value: decode(value),
      headers: headersIn(headers),
      timestamp: timestamp == null ? undefined : String(timestamp),
    }))
    const compression = CompressionTypes[codec === 'none' ? 'None' : codec.toUpperCase()]
    await producers.get(idempotent).send({ topic, compression, messages })
    return { offsets: records.map(() => null) }
  },
  // There is no reading without a group.
  async read({ topics, count }) {
    const member = new Member(`reads-${topics[0]}`)
    await member.join(topics)
    const records = await member.take(count)
    await member.leave()
    return { records }
  },
  async join({ member, group, topic }) {
    members.set(member, new Member(group))
    await members.get(member).join([topic])
  },
  async hold({ member }) {
    return await members.get(member).hold()
  },
  async poll({ member, count }) {
    return { records: await members.get(member).take(count) }
  },
  async commit({ member }) {
    await members.get(member).commit()
  },
  async leave({ member }) {
    await members.get(member).leave()
    members.delete(member)
  },
  async create({ topic, partitions, settings }) {
    const configEntries = Object.entries(settings).map(([name, value]) => ({ name, value }))
    await (await administrator()).createTopics({ topics: [{ topic, numPartitions: partitions, configEntries }], waitForLeaders: true })
  },
  async delete({ topic }) {
    await (await administrator()).deleteTopics({ topics: [topic] })
  },
  async enlarge({ topic, partitions }) {
    await (await administrator()).createPartitions({ topicPartitions: [{ topic, count: partitions }] })
  },
  async groups() {
    const { groups } = await (await administrator()).listGroups()
    return { groups: groups.map(({ groupId }) => groupId) }
  },
  async offsets({ group }) {
    const topics = await (await administrator()).fetchOffsets({ groupId: group })
    const offsets = topics.flatMap(({ topic, partitions }) =>
      partitions.map(({ partition, offset }) => [topic, partition, Number(offset)]))
    return { offsets }
  },
  async 'delete-group'({ group }) {
    await (await administrator()).deleteGroups([group])
  },
  async describe({ topic }) {
    const { topics } = await (await administrator()).fetchTopicMetadata({ topics: [topic] })
    const { resources } = await (await administrator()).describeConfigs({ resources: [{ type: 2, name: topic }], includeSynonyms: false })
    const settings = resources[0].configEntries.map(({ configName, configValue }) => [configName, configValue])
    return { partitions: topics[0].partitions.length, settings: Object.fromEntries(settings) }
  },
}

async function main(zstd) {
  CompressionCodecs[CompressionTypes.LZ4] = new Lz4().codec
  CompressionCodecs[CompressionTypes.Snappy] = Snappy
  CompressionCodecs[CompressionTypes.ZSTD] = () => ({
    compress: async ({ buffer }) => Buffer.from(zstd.compress(buffer)),
    decompress: async buffer => Buffer.from(zstd.decompress(buffer)),
  })
  CompressionTypes.SNAPPY = CompressionTypes.Snappy
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const command = JSON.parse(line)
    const answer = await commands[command.do](command).catch(error => {
      console.error(error)
      return { error: `${error.name}: ${error.message}` }
    })
    process.stdout.write(JSON.stringify(answer ?? {}) + '\n')
  }
  process.exit(0)
}

ZstdCodec.run(codec => main(new codec.Streaming()))
