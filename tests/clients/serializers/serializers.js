// Confluent's serializers for JavaScript. tests/clients/README.md describes the arguments and the lines.
const fs = require('node:fs');
const protobuf = require('@bufbuild/protobuf');
const wkt = require('@bufbuild/protobuf/wkt');
// The package's index also loads the SDKs of three clouds, which takes seconds.
const load = (name) => require(`@confluentinc/schemaregistry/dist/${name}`);
const { SchemaRegistryClient } = load('schemaregistry-client');
const { HeaderSchemaIdSerializer, SerdeType, VALUE_SCHEMA_ID_HEADER } = load('serde/serde');
const { AvroDeserializer, AvroSerializer } = load('serde/avro');
const { JsonDeserializer, JsonSerializer } = load('serde/json');
const { ProtobufDeserializer, ProtobufSerializer } = load('serde/protobuf');

const [path, url, action] = process.argv.slice(2);
const schemas = JSON.parse(fs.readFileSync(path, 'utf8'));
const client = new SchemaRegistryClient({ baseURLs: [url] });

const own = ['customer', 'order'].map((name) => protobuf.fromJson(wkt.FileDescriptorProtoSchema, schemas.PROTOBUF[name]));
const files = protobuf.create(wkt.FileDescriptorSetSchema, { file: [wkt.file_google_protobuf_timestamp.proto, ...own] });
const Order = protobuf.createFileRegistry(files).getMessage('shop.Order');

async function serialize(topic, config, headers) {
  if (topic === 'PROTOBUF') {
    const registry = protobuf.createMutableRegistry(Order);
    const options = { ...config, autoRegisterSchemas: true, normalizeSchemas: true, registry };
    const serializer = new ProtobufSerializer(client, SerdeType.VALUE, options);
    return serializer.serialize(topic, protobuf.fromJson(Order, schemas.order), headers);
  }
  const { reference: name, customer, order } = schemas[topic];
  await client.register(name, { schemaType: topic, schema: JSON.stringify(customer) });
  const references = [{ name, subject: name, version: 1 }];
  await client.register(`${topic}-value`, { schemaType: topic, schema: JSON.stringify(order), references });
  const Serializer = topic === 'AVRO' ? AvroSerializer : JsonSerializer;
  const serializer = new Serializer(client, SerdeType.VALUE, { ...config, useLatestVersion: true, validate: true });
  return serializer.serialize(topic, schemas.order, headers);
}

async function deserialize(topic, value, headers) {
  const Deserializer = { AVRO: AvroDeserializer, JSON: JsonDeserializer, PROTOBUF: ProtobufDeserializer }[topic];
  const order = await new Deserializer(client, SerdeType.VALUE, { validate: true }).deserialize(topic, value, headers);
  return topic === 'PROTOBUF' ? protobuf.toJson(Order, order, { useProtoFieldName: true }) : order;
}

async function main() {
  if (action === 'write') {
    for (const topic of ['AVRO', 'JSON', 'PROTOBUF']) {
      for (const config of [{}, { schemaIdSerializer: HeaderSchemaIdSerializer }]) {
        const headers = {};
        const value = await serialize(topic, config, headers);
        console.log(topic, value.toString('hex'), headers[VALUE_SCHEMA_ID_HEADER]?.toString('hex') ?? '');
      }
    }
    return;
  }
  for (const line of fs.readFileSync(0, 'utf8').split('\n').filter(Boolean)) {
    const [topic, value, header] = line.split(' ');
    const headers = header ? { [VALUE_SCHEMA_ID_HEADER]: Buffer.from(header, 'hex') } : {};
    console.log(JSON.stringify(await deserialize(topic, Buffer.from(value, 'hex'), headers)));
  }
}

main();
