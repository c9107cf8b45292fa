// The entry of the schema worker. It gets one job at a time, and an unexpected error ends it.

import { createHash } from 'node:crypto';
import { FairCache } from '../fair-cache.ts';
import { parse as parseAvro } from '../formats/avro/format.ts';
import { decodePayload, decodeSparkplug } from '../formats/decode-payload.ts';
import { parse as parseJson } from '../formats/json/format.ts';
import { packModel } from '../formats/model.ts';
import { parse as parseProtobuf } from '../formats/protobuf/format.ts';
import { type ParsedSchema, parsedBytes, SchemaError } from '../formats/schema-format.ts';
import { definitionsIn, reduceBirth } from '../formats/sparkplug/payload.ts';
import type { JobReply, JobRequest, Jobs, SchemaSource } from './jobs.ts';

const CACHE_BYTES_MAX = 32 * 1024 * 1024;
const PARSERS = { AVRO: parseAvro, JSON: parseJson, PROTOBUF: parseProtobuf };

const cache = new FairCache<string, ParsedSchema>(CACHE_BYTES_MAX);

function load(source: SchemaSource): ParsedSchema {
  const json = JSON.stringify(source);
  const key = createHash('sha256').update(json).digest('base64');
  const cached = cache.get(key);
  if (cached !== undefined) return cached;
  const parsed = PARSERS[source.type](source.text, source.references);
  cache.add(key, parsed, parsedBytes(parsed, json));
  return parsed;
}

const JOBS: Jobs = {
  parse(schema) {
    const { canonical, normalized, serialized, defects } = load(schema);
    return { canonical, normalized, serialized, defects };
  },
  model(schema) {
    const parsed = load(schema);
    const model = packModel(parsed.model);
    return { model, bytes: model.bytes + parsed.compiledBytes };
  },
  compare: ({ reader, writer }) => load(reader).incompatibilities(load(writer)),
  decode: (job) => decodePayload(load(job.schema), job),
  decodeSparkplug: (job) => decodeSparkplug(job, job.birth && definitionsIn(job.birth)),
  defineMetrics: (birth) => packModel(definitionsIn(birth)),
  reduceBirth,
};

function answer({ name, input }: JobRequest): JobReply {
  try {
    return { result: JOBS[name](input as never) };
  } catch (error) {
    if (error instanceof SchemaError) return { invalidSchema: error.message };
    throw error;
  }
}

// The process ends when its channel closes, also if the hub is killed. A signal to the whole group is meant for the hub.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => undefined);
process.on('message', (request: JobRequest) => process.send?.(answer(request)));
