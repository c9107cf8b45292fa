// Round-trips Confluent's three JavaScript serializers. Arguments: PACKAGE_DIRECTORY WRITER_URL READER_URL TOPIC_PREFIX.
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { join } from 'node:path';

const [directory, writerUrl, readerUrl, prefix] = process.argv.slice(2);
const require = createRequire(join(directory, 'index.js'));
const registry = require('@confluentinc/schemaregistry');
const { create, createFileRegistry } = require('@bufbuild/protobuf');
const { FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt');

const field = [{ name: 'item', jsonName: 'item', number: 1, type: 9, label: 1 }];
const file = { name: 'js.proto', package: 'js', syntax: 'proto3', messageType: [{ name: 'Order', field }] };
const orderType = createFileRegistry(create(FileDescriptorSetSchema, { file: [file] })).getMessage(
  'js.Order',
);
const clientOf = (url) => new registry.SchemaRegistryClient({ baseURLs: [url] });

for (const name of ['Avro', 'Json', 'Protobuf']) {
  const topic = `${prefix}-${name}`;
  for (const config of [{ autoRegisterSchemas: true }, { useLatestVersion: true }]) {
    const serializer = new registry[`${name}Serializer`](
      clientOf(writerUrl),
      registry.SerdeType.VALUE,
      config,
    );
    if (name === 'Protobuf') serializer.registry.add(orderType);
    const value = name === 'Protobuf' ? create(orderType, { item: 'bolt' }) : { item: 'bolt' };
    const deserializer = new registry[`${name}Deserializer`](
      clientOf(readerUrl),
      registry.SerdeType.VALUE,
      {},
    );
    const decoded = await deserializer.deserialize(topic, await serializer.serialize(topic, value));
    assert.equal(decoded.item, 'bolt');
  }
  process.stdout.write(`${name.toLowerCase()}\n`);
}
