// The serializers of @confluentinc/schemaregistry. serializers.py describes the commands, and generates order.binpb.

const fs = require('node:fs')
const readline = require('node:readline')
const protobuf = require('@bufbuild/protobuf')
const { FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt')
const confluent = require('@confluentinc/schemaregistry')

const { VALUE } = confluent.SerdeType
const client = new confluent.SchemaRegistryClient({ baseURLs: [process.argv[2]] })
const files = protobuf.createFileRegistry(protobuf.fromBinary(FileDescriptorSetSchema, fs.readFileSync('order.binpb')))
const Order = files.getMessage('shop.Order')

const writers = {
  avro: new confluent.AvroSerializer(client, VALUE, { useLatestVersion: true }),
  json: new confluent.JsonSerializer(client, VALUE, { autoRegisterSchemas: true }),
  protobuf: new confluent.ProtobufSerializer(client, VALUE, { autoRegisterSchemas: true, registry: protobuf.createMutableRegistry(files) }),
}
const readers = {
  avro: new confluent.AvroDeserializer(client, VALUE, {}),
  json: new confluent.JsonDeserializer(client, VALUE, { validate: true, validateFormats: false }),
  protobuf: new confluent.ProtobufDeserializer(client, VALUE, {}),
}

const commands = {
  async write(format, topic, text) {
    if (format === 'avro') await client.register(`${topic}-value`, { schema: fs.readFileSync('order.avsc', 'utf8') })
    const value = format === 'protobuf' ? protobuf.fromJsonString(Order, text) : JSON.parse(text)
    return (await writers[format].serialize(topic, value)).toString('hex')
  },
  async read(format, topic, hex) {
    const value = await readers[format].deserialize(topic, Buffer.from(hex, 'hex'))
    return format === 'protobuf' ? protobuf.toJsonString(Order, value) : JSON.stringify(value)
  },
}

const main = async () => {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [verb, format, topic, ...data] = line.split(' ')
    console.log(await commands[verb](format, topic, data.join(' ')))
  }
}

main()
