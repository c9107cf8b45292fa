// Prints, for each cache and kind of content, the estimated and the measured memory of an entry. It runs in its own
// process with --expose-gc, so that nothing else changes the heap.
import { randomUUID } from 'node:crypto';
import type { Schemas } from '../../../../protocols/port/index.ts';
import { BirthIndex } from '../../../../src/features/schemas/decoding/birth-index.ts';
import { parse as parseAvro } from '../../../../src/features/schemas/formats/avro/format.ts';
import { parse as parseJson } from '../../../../src/features/schemas/formats/json/format.ts';
import { packModel, unpackModel } from '../../../../src/features/schemas/formats/model.ts';
import { parse as parseProtobuf } from '../../../../src/features/schemas/formats/protobuf/format.ts';
import {
  createReader,
  parsedBytes,
  type SchemaType,
  type ValueReader,
} from '../../../../src/features/schemas/formats/schema-format.ts';
import { definitionsIn } from '../../../../src/features/schemas/formats/sparkplug/payload.ts';
import {
  type Change,
  decodeChange,
  encodeChange,
} from '../../../../src/features/schemas/registry/records.ts';
import { RegistryState } from '../../../../src/features/schemas/registry/state.ts';
import { SubjectValidator } from '../../../../src/features/schemas/validation/subject-validator.ts';
import { INT32, sparkplug } from '../../../helpers/sparkplug.ts';

const PARSERS = { AVRO: parseAvro, JSON: parseJson, PROTOBUF: parseProtobuf };
/** Copies are added until they have this much, which hides the noise of the heap. */
const SAMPLE_BYTES = 4 * 1024 * 1024;
const COPIES_MAX = 30;

const list = <T>(length: number, item: (index: number) => T): T[] =>
  Array.from({ length }, (_, index) => item(index));
const named = (count: number, value: (index: number) => unknown, prefix = 'f') =>
  Object.fromEntries(list(count, (n) => [`${prefix}${n}`, value(n)]));

/** A schema with a property for each subschema, and a value that reaches them all, so that everything is compiled. */
function json(count: number, subschema: (index: number) => unknown, value: unknown, prefix = 'f'): Case {
  // A failure would end the validation early, and `if` hides it.
  const isHidden = value !== null;
  const properties = named(count, (n) => (isHidden ? { if: subschema(n) } : subschema(n)), prefix);
  return ['JSON', JSON.stringify({ properties }), JSON.stringify(named(count, () => value, prefix))];
}
const patterns = (count: number, pattern: (index: number) => string) =>
  json(count, (n) => ({ pattern: pattern(n) }), 'a'.repeat(300));
const avro = (count: number, type: (index: number) => unknown): Case => [
  'AVRO',
  JSON.stringify({
    type: 'record',
    name: 'R',
    fields: list(count, (n) => ({ name: `f${n}`, type: type(n) })),
  }),
];
const protobuf = (body: string): Case => ['PROTOBUF', `syntax = "proto3"; ${body}`];

type Case = [type: SchemaType, text: string, value?: string];

const SCHEMAS: Record<string, Case> = {
  'counted patterns': patterns(19, (n) => `^.{0,${1000 - n}}$`),
  'short patterns': patterns(200, (n) => `^[a-z]+-${n}$`),
  'one-pass patterns': patterns(8, (n) => `^\\p{L}{${900 - n}}$`),
  'Unicode classes': patterns(45, (n) => `^\\p{L}\\p{Lu}{${1 + (n % 4)}}${n}$`),
  'patterns of literals': patterns(5, (n) => list(300, (m) => (7919 * (m + 300 * n)).toString(36)).join('|')),
  'patterns with groups': patterns(5, (n) => `${'(a?)'.repeat(400)}${n}`),
  lookaround: patterns(45, (n) => `(?!${n})[\\p{L}_]+${'a?'.repeat(40)}`),
  'plain properties': json(2000, () => ({ type: 'null' }), null),
  'bounded properties': json(
    1000,
    (n) => ({ minimum: n + 0.5, maxLength: n, minItems: 1, uniqueItems: true }),
    null,
  ),
  'long names': json(500, () => true, null, 'é€'.repeat(200)),
  'nested objects': json(
    500,
    () => ({ required: ['a', 'b'], properties: { a: { enum: [1, 2] }, b: true } }),
    null,
  ),
  applicators: json(
    300,
    () => ({
      anyOf: [{ not: true }, true],
      oneOf: [true],
      contains: true,
      dependencies: { a: ['b'], c: true },
    }),
    null,
  ),
  'listed strings': json(1, () => ({ enum: list(33_000, (n) => `v${n}`) }), 'a'),
  'listed objects': json(1, () => ({ enum: list(17_000, (n) => ({ 1000: n })) }), 'a'),
  metaschema: [
    'JSON',
    '{"$ref":"https://json-schema.org/draft/2020-12/schema"}',
    '{"not":{"type":"null","minimum":1}}',
  ],
  'Avro fields': avro(8200, () => ['null', 'long']),
  'Avro records': avro(5000, (n) => ({ type: 'record', name: `T${n}`, fields: [] })),
  'Avro symbols': avro(1, () => ({ type: 'enum', name: 'E', symbols: list(33_000, (n) => `s${n}`) })),
  'Protobuf chain': protobuf(list(3000, (n) => `message M${n} { M${(n + 1) % 3000} next = 1; }`).join('')),
  'Protobuf maps': protobuf(
    `message M { ${list(1000, (n) => `map<string, int32> f${n} = ${n + 1};`).join('')} }`,
  ),
  'Protobuf imports': protobuf(
    'import "google/protobuf/descriptor.proto"; enum E { A = 0; } message M { E e = 1; google.protobuf.FileDescriptorSet s = 2; }',
  ),
};

function usedBytes(): number {
  for (const _ of [1, 2]) gc!();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

const kept: unknown[] = [];

/** @param create returns an entry and its estimate */
async function measure(name: string, create: () => Promise<[unknown, number]>): Promise<void> {
  const add = async (): Promise<number> => {
    const [entry, bytes] = await create();
    kept.push(entry);
    return bytes;
  };
  // The first copy also pays for the code that it runs.
  const estimated = await add();
  const copies = Math.min(COPIES_MAX, Math.ceil(SAMPLE_BYTES / estimated));
  const before = usedBytes();
  for (let count = 0; count < copies; count++) await add();
  console.log(JSON.stringify({ name, estimated, measured: Math.round((usedBytes() - before) / copies) }));
  kept.length = 0;
}

for (const [name, [type, text, value]] of Object.entries(SCHEMAS)) {
  const used = <Reader extends ValueReader>(reader: Reader): Reader => {
    if (value !== undefined) reader.validate(Buffer.from(value));
    return reader;
  };
  const { model, compiledBytes } = PARSERS[type](text);
  const packed = packModel(model);
  await measure(`reader: ${name}`, async () => [
    used(await createReader(type, await unpackModel(structuredClone(packed)))),
    packed.bytes + compiledBytes,
  ]);
  await measure(`parsed: ${name}`, async () => {
    const parsed = used(PARSERS[type](structuredClone(text)));
    return [parsed, parsedBytes(parsed, text)];
  });
}

const birth = sparkplug(
  ...list(20_000, (alias) => ({ name: `Line 1/Motor ${alias}`, alias, type: INT32, value: 0 })),
);
await measure('Sparkplug definitions', async () => {
  const packed = structuredClone(packModel(definitionsIn(birth)));
  return [await unpackModel(packed), packed.bytes];
});

await measure('index of births', async () => {
  const index = new BirthIndex();
  for (let offset = 0; offset < 17_000; offset++) {
    const mqttTopic = Buffer.from(`spBv1.0/plant/DBIRTH/line/${offset}`).toString();
    const digest = Buffer.alloc(32, offset).toString('base64');
    index.add({
      mqttTopic,
      partition: 0,
      offset,
      timestampMs: Date.now(),
      digest,
      storedBytes: 1000,
      sourceOffset: offset,
      stateOffset: offset,
    });
  }
  return [index, index.byteLength];
});

let lastId = 0;

/** Applies the records of a subject with one version, as they come from the log. */
function store(state: RegistryState, content: object): string {
  const id = ++lastId;
  const subject = `subject-${id}-value`;
  const schema = {
    type: 'JSON' as const,
    text: `{"const":${id}}`,
    references: [],
    guid: randomUUID(),
    owner: 'user',
  };
  const changes: Change[] = [
    { key: ['schema', id], value: { ...schema, ...content } },
    { key: ['version', subject, 1], value: { id, isDeleted: false, owner: 'user' } },
  ];
  for (const { key, value } of changes.map(encodeChange)) state.apply(decodeChange(key, value));
  return subject;
}

const STORED: Record<string, () => object> = {
  'two-byte text': () => ({ text: `€${'a'.repeat(500_000)}` }),
  'empty objects': () => ({ metadata: { a: list(20_000, () => ({})) } }),
  'distinct names': () => ({ metadata: { a: list(10_000, (n) => ({ [`${lastId}-${n}`]: 0.5 })) } }),
  'numeric names': () => ({ metadata: { a: list(10_000, (n) => ({ [n % 40]: 1 })) } }),
  references: () => ({
    references: list(100, (n) => ({ name: `n${n}`, subject: `s${lastId}-${n}`, version: 1 })),
  }),
};
/** The memory of a version that only the limit on their number bounds, as src/features/LIMITS.md states it. */
const VERSION_BYTES = 2560;
/** The maps of an empty registry. */
const STATE_BYTES = 16 * 1024;

for (const [name, content] of Object.entries(STORED))
  await measure(`stored: ${name}`, async () => {
    const state = new RegistryState();
    store(state, content());
    return [state, STATE_BYTES + state.shares.bytes.total];
  });

await measure('versions with their validators', async () => {
  const state = new RegistryState();
  const schemas = { versions: (subject: string) => state.versions(subject) } as unknown as Schemas;
  const subjects = list(2100, () => store(state, {}));
  const validators = subjects.map((label) => new SubjectValidator(schemas, { names: [label], label }));
  return [[state, validators], VERSION_BYTES * subjects.length + state.shares.bytes.total];
});
