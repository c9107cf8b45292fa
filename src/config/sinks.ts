// The schema, validation and resolution of `[[sink]]`.

import * as z from 'zod';
import { isTopicFilter } from '../../protocols/mapping/topic-filter.ts';
import type { SinkOptions, SinkTarget } from '../../protocols/port/index.ts';
import { isTimeZoneName } from '../../storage/base/time-zone.ts';
import { FieldExpression, InvalidCondition } from '../features/schemas/decoding/field-expression.ts';
import { resolveS3, s3Keys, s3Rules } from './backup.ts';
import { clientTlsKeys, clientTlsRules, resolveClientTls } from './client-tls.ts';
import { illegalTopicName, isReservedTopicName } from './definitions/topic-names.ts';
import type { ReadingsRule } from './history.ts';
import { parseHeader } from './http-header.ts';
import type { Indexed, RuleViolation } from './rule-violation.ts';
import { dayRulesOf, naturalType, parquetColumnRules, sharedLocationRules } from './sink-parquet.ts';
import { type PostgresUrl, parseColumnSource, parsePostgresUrl, valuePathOf } from './sink-postgres.ts';
import { parseSinkUrl, type SinkUrl } from './sink-url.ts';
import { DAY_MS, duration, MIB, size } from './value-kinds.ts';

const text = z
  .string()
  .min(1)
  .max(1024)
  .refine((value) => !/\p{Cc}/u.test(value), 'must not contain control characters');

const httpKeys = {
  format: z.enum(['json', 'ndjson', 'raw']).optional().meta({
    description:
      'HTTP: the body is a JSON array of records, one JSON record per line, or the value of one record. Unset: `json`.',
  }),
  value_encoding: z.enum(['utf8', 'base64', 'json']).optional().meta({
    description:
      'HTTP: preferred encoding of values in JSON records; `json` embeds values that are valid JSON. Unset: `utf8`.',
  }),
  headers: z.array(z.string().max(8192)).max(64).optional().meta({
    secret: true,
    form: 'list of headers',
    description: 'HTTP: additional request headers, each as "Name: value".',
  }),
  hmac_secret: z.string().min(1).max(1024).optional().meta({
    secret: true,
    description: 'HTTP: key for the HMAC-SHA256 signature of each request.',
  }),
  reject_statuses: z.array(z.int().min(400).max(599)).max(200).optional().meta({
    form: 'list of statuses',
    description:
      'HTTP: statuses that reject a record, besides 400, 413 and 422. Any other failure is an outage.',
  }),
};

const rowKeys = {
  columns: z
    .array(
      z.strictObject({
        name: text.meta({
          description: 'PostgreSQL and Parquet: a column of an existing table, or of the files.',
        }),
        from: text.meta({
          description:
            'PostgreSQL and Parquet: the [part of the record](../guides/sinks.md#typed-columns) that fills the column, such as "value.temp" or "level.2".',
        }),
        type: z.enum(['string', 'boolean', 'int64', 'double', 'timestamp']).optional().meta({
          description: "Parquet: the column's type. A JSON field needs one.",
        }),
      }),
    )
    .max(1600)
    .optional(),
  rows_from: text.optional().meta({
    description:
      'PostgreSQL and Parquet: an array in the value, such as "value" or "value.readings". [Each element](../guides/sinks.md#arrays) becomes a row.',
  }),
  time_zone: text.optional().meta({
    description:
      'PostgreSQL and Parquet: zone of the times that name none, such as "Europe/Berlin". Unset: UTC.',
  }),
};

const postgresKeys = {
  table: text.optional().meta({ description: 'PostgreSQL: table to write to, as "name" or "schema.name".' }),
  upsert: z.array(text).min(1).max(32).optional().meta({
    form: 'list of columns',
    description:
      'PostgreSQL: columns of a unique index. A record [inserts or updates](../guides/sinks.md#upserts) the row with its values, and a tombstone or an empty retained message deletes it.',
  }),
};

const kafkaKeys = {
  topic_prefix: z
    .string()
    .regex(/^[A-Za-z0-9._-]{0,200}$/, 'must be at most 200 characters from A-Z a-z 0-9 . _ -')
    .optional()
    .meta({ description: 'Kafka: prefix of the topic names on the target.' }),
  keep_partitions: z.boolean().optional().meta({
    description:
      "Kafka: writes each record to the partition with its source's number. Unset: records are partitioned by key.",
  }),
  compression: z
    .enum(['none', 'gzip', 'snappy', 'lz4', 'zstd'])
    .optional()
    .meta({ description: 'Kafka: compression of the batches. Unset: `lz4`.' }),
  mechanism: z.enum(['plain', 'scram-sha-256', 'scram-sha-512']).optional().meta({
    description: 'Kafka: SASL mechanism for `user`. Unset: `plain` with TLS, otherwise `scram-sha-256`.',
  }),
};

const WRITER_KEYS: readonly (readonly [keys: object, kinds: readonly SinkTarget['kind'][]])[] = [
  [httpKeys, ['http']],
  [rowKeys, ['postgres', 'parquet']],
  [postgresKeys, ['postgres']],
  [kafkaKeys, ['kafka']],
  [s3Keys, ['parquet']],
];

const LINGER_MS = { records: 20, recordsMax: 60_000, files: 15 * 60_000 };

export const sinkSchema = z.strictObject({
  name: z
    .string()
    .regex(
      /^[A-Za-z0-9](?:[A-Za-z0-9-]{0,62}[A-Za-z0-9])?$/,
      'must be 1 to 64 letters, digits and inner hyphens',
    )
    .meta({
      description: 'Unique name of a [sink](../guides/sinks.md). Its cursors are kept under this name.',
    }),
  topics: z.array(z.string().max(250)).min(1).max(1000).meta({
    form: 'list of topics',
    description: 'Topics to copy: names, or prefixes such as "plant*".',
  }),
  mqtt: z.array(text).max(256).prefault([]).meta({
    form: 'list of filters',
    description: 'Copies only the records whose MQTT topic matches one of these filters. Empty: all records.',
  }),
  where: text.optional().meta({
    description:
      'Copies only the records whose [fields match](../guides/sinks.md#selecting-records), such as "celsius > 80".',
  }),
  from: z.enum(['earliest', 'latest']).prefault('earliest').meta({
    description: 'Where the sink starts in existing topics. Topics created later are always copied in full.',
  }),
  url: z.string().max(4096).meta({
    secret: true,
    description:
      'Target: "postgres://user@host/database", "kafka://host:9092,host2:9092", "kafkas://…" for TLS, "https://…", "http://…", or for [Parquet files](../guides/parquet.md) "file:///directory" or "s3://bucket/prefix".',
  }),
  user: text.optional().meta({ description: 'User name on the target. Unset: the user in `url`.' }),
  password: z.string().max(16_384).optional().meta({
    secret: true,
    description: 'Password of `user`. Take it from an environment variable.',
  }),
  tls: z
    .strictObject({
      ...clientTlsKeys('the target'),
      server_name: text.max(255).optional().meta({
        description: "Name that the target's certificate must have. Unset: the host in `url`.",
      }),
    })
    .optional(),
  dead_letter_topic: z.string().max(249).optional().meta({
    description: 'Topic for the records that the target rejects permanently.',
  }),
  decode: z.boolean().prefault(false).meta({
    description:
      'All but Kafka: sends Avro, Protobuf, framed JSON and Sparkplug B values [as JSON](../guides/sinks.md#decoding).',
  }),
  batch_records: z
    .int()
    .min(1)
    .max(100_000)
    .prefault(5000)
    .meta({ description: 'Maximum records per write.' }),
  batch_size: size(1024, 16 * MIB)
    .prefault('1MiB')
    .meta({ description: 'Maximum size of the records in a write. A larger record is sent alone.' }),
  linger: duration(0, DAY_MS).optional().meta({
    description:
      'How long a partition that has caught up collects new records before it writes. Unset: 15 minutes for Parquet files, and otherwise 20 ms.',
  }),
  concurrency: z.int().min(1).max(64).prefault(4).meta({
    description: 'Maximum concurrent writes, each for a different partition. A Parquet sink makes one.',
  }),
  timeout: duration(100, 3_600_000)
    .prefault('30s')
    .meta({ description: 'A write that takes longer is aborted and retried.' }),
  retry_delay_max: duration(10, 3_600_000)
    .prefault('30s')
    .meta({ description: 'The delay between attempts doubles from 250 ms up to this value.' }),
  ...httpKeys,
  ...postgresKeys,
  ...rowKeys,
  ...kafkaKeys,
  ...s3Keys,
});

type ValidatedSink = z.output<typeof sinkSchema>;

/** Requires that {@link sinkRules} found no violation. */
export function resolveSink(
  sink: ValidatedSink,
  workingDirectory: string,
  readings: readonly ReadingsRule[],
): SinkOptions {
  const url = parseSinkUrl(sink.url)!;
  const writesFiles = url.kind === 'parquet';
  return {
    name: sink.name,
    topics: [...new Set(sink.topics)],
    mqttFilters: [...new Set(sink.mqtt)],
    where: sink.where,
    from: sink.from,
    deadLetterTopic: sink.dead_letter_topic,
    decodes: sink.decode,
    batchRecordsMax: sink.batch_records,
    batchBytesMax: sink.batch_size,
    lingerMs: sink.linger ?? (writesFiles ? LINGER_MS.files : LINGER_MS.records),
    // The files of one partition are in memory at a time.
    concurrency: writesFiles ? 1 : sink.concurrency,
    timeoutMs: sink.timeout,
    retryDelayMaxMs: sink.retry_delay_max,
    target: resolveTarget(sink, url, workingDirectory, readings),
  };
}

function resolveTarget(
  sink: ValidatedSink,
  url: SinkUrl,
  workingDirectory: string,
  readings: readonly ReadingsRule[],
): SinkTarget {
  const postgres =
    url.kind === 'postgres' ? (parsePostgresUrl(url.withoutCredentials) as PostgresUrl) : undefined;
  const tls = tlsOf(sink, postgres);
  const connection = {
    url: url.withoutCredentials,
    displayUrl: url.display,
    user: sink.user ?? postgres?.user ?? url.user,
    password: sink.password ?? url.password,
    tls:
      url.isTls || tls !== undefined
        ? {
            ...resolveClientTls(tls, workingDirectory),
            serverName: tls?.server_name,
          }
        : undefined,
  };
  const rows = {
    rowsFrom: sink.rows_from === undefined ? undefined : valuePathOf(sink.rows_from),
    timeZone: sink.time_zone ?? 'UTC',
  };
  switch (url.kind) {
    case 'parquet': {
      const columns = (sink.columns ?? []).map(({ name, from: source, type }) => {
        const from = parseColumnSource(source)!;
        return { name, from, type: type ?? naturalType(from)! };
      });
      const dayRules = dayRulesOf(columns, readings);
      return { kind: 'parquet', ...connection, ...resolveS3(sink), columns, dayRules, ...rows };
    }
    case 'http':
      return {
        kind: 'http',
        ...connection,
        format: sink.format ?? 'json',
        valueEncoding: sink.value_encoding ?? 'utf8',
        headers: (sink.headers ?? []).map((header) => parseHeader(header)!),
        hmacSecret: sink.hmac_secret,
        rejectStatuses: sink.reject_statuses ?? [],
      };
    case 'postgres': {
      const columns = (sink.columns ?? []).map(({ name, from }) => ({
        name,
        from: parseColumnSource(from)!,
      }));
      return {
        kind: 'postgres',
        ...connection,
        ...postgres!.connection,
        table: sink.table!,
        columns,
        upsert: [...new Set(sink.upsert)],
        ...rows,
      };
    }
    case 'kafka':
      return {
        kind: 'kafka',
        ...connection,
        brokers: url.hosts,
        topicPrefix: sink.topic_prefix ?? '',
        keepsPartitions: sink.keep_partitions ?? false,
        compression: sink.compression ?? 'lz4',
        mechanism: sink.mechanism ?? (connection.tls === undefined ? 'scram-sha-256' : 'plain'),
      };
  }
}

/** The `tls` table takes precedence over the files in a PostgreSQL URL. */
function tlsOf({ tls }: ValidatedSink, postgres: PostgresUrl | undefined): ValidatedSink['tls'] {
  return postgres?.tls === undefined ? tls : { ...postgres.tls, ...tls };
}

export function* sinkRules(sinks: readonly Indexed<ValidatedSink>[]): Generator<RuleViolation> {
  for (const { index, value } of sinks) {
    for (const found of [...sourceRules(value), ...whereRules(value), ...targetRules(value)])
      yield { ...found, path: ['sink', index, ...found.path] };
  }
  yield* sharedLocationRules(sinks);
}

function violation(key: string, message: string, hint: string): RuleViolation {
  return { path: key.split('.'), message, hint };
}

function* sourceRules({ topics, mqtt, dead_letter_topic }: ValidatedSink): Generator<RuleViolation> {
  for (const pattern of topics) {
    const reason = topicProblem(pattern.replace(/\*$/, 'x'));
    if (reason !== undefined)
      yield violation('topics', `${JSON.stringify(pattern)} cannot be copied`, reason);
  }
  for (const filter of mqtt) {
    if (!isTopicFilter(filter) || /^\$(?:share|replay)\//.test(filter))
      yield violation(
        'mqtt',
        `"${filter}" is not a plain topic filter`,
        '+ and # must fill a level, # must be last, and $share and $replay do not apply',
      );
  }
  if (dead_letter_topic === undefined) return;
  const reason = topics.includes(dead_letter_topic)
    ? 'the sink copies this topic; choose another'
    : topicProblem(dead_letter_topic);
  if (reason !== undefined) yield violation('dead_letter_topic', 'cannot take dead letters', reason);
}

function* whereRules({ where, upsert }: ValidatedSink): Generator<RuleViolation> {
  if (where === undefined) return;
  if (upsert !== undefined)
    yield violation(
      'where',
      'cannot be used with upsert, because a row would keep the last value that matched',
      'remove one, and filter in the query',
    );
  try {
    new FieldExpression(where);
  } catch (error) {
    if (!(error instanceof InvalidCondition)) throw error;
    yield violation('where', `is invalid: ${error.message}`, error.hint);
  }
}

function topicProblem(name: string): string | undefined {
  return illegalTopicName(name) ?? (isReservedTopicName(name) ? 'the topic is internal' : undefined);
}

/** The default table's columns that can identify a row. */
const DEFAULT_KEY_COLUMNS = ['topic', 'partition', 'offset', 'time', 'key', 'key_bytes', 'mqtt_topic'];

function* postgresRules(sink: ValidatedSink): Generator<RuleViolation> {
  const { table, columns = [], upsert = [] } = sink;
  const filled = columns.length === 0 ? DEFAULT_KEY_COLUMNS : columns.map(({ name }) => name);
  for (const name of upsert.filter((name) => !filled.includes(name)))
    yield violation(
      'upsert',
      `names "${name}", which the sink does not fill`,
      columns.length === 0 ? `without columns, choose from ${filled.join(', ')}` : 'list it in columns',
    );
  if (table === undefined) yield violation('table', 'is missing', 'name the table to write to');
  else if (!/^[^.]+(?:\.[^.]+)?$/.test(table))
    yield violation('table', `"${table}" is not a table name`, 'write "name" or "schema.name"');
  if (columns.some(({ type }) => type !== undefined))
    yield violation(
      'columns',
      'has a type, which applies only to parquet sinks',
      "remove it; the table's types apply",
    );
}

function* parquetRules(sink: ValidatedSink): Generator<RuleViolation> {
  yield* parquetColumnRules(sink.columns ?? []);
  yield* s3Rules(sink.url, sink, 'endpoint');
  const { cert, key, server_name, ca } = sink.tls ?? {};
  if ((cert ?? key ?? server_name) !== undefined || (ca !== undefined && /^file:/i.test(sink.url)))
    yield violation('tls', 'can only name the ca of an S3 server', 'remove the rest');
  if (sink.user !== undefined)
    yield violation(
      'user',
      'does not apply to parquet sinks',
      'S3 takes access_key_id and secret_access_key',
    );
}

function* rowRules({ columns = [], rows_from, time_zone }: ValidatedSink): Generator<RuleViolation> {
  if (rows_from !== undefined && valuePathOf(rows_from) === undefined)
    yield violation(
      'rows_from',
      `"${rows_from}" is not a path in the value`,
      'write "value" or "value.FIELD"',
    );
  if (time_zone !== undefined && !isTimeZoneName(time_zone))
    yield violation('time_zone', `"${time_zone}" is not a time zone`, 'write a name such as "Europe/Berlin"');
  for (const [index, { name, from }] of columns.entries()) {
    if (columns.findIndex((other) => other.name === name) < index)
      yield violation('columns', `lists "${name}" twice`, 'remove one');
    if (parseColumnSource(from) === undefined)
      yield violation(
        'columns',
        `cannot fill "${name}" from "${from}"`,
        'use topic, partition, offset, time, mqtt_topic, level.N, headers, header.NAME, key, key.FIELD, value or value.FIELD',
      );
  }
}

/** Headers that the HTTP writer must control. */
const RESERVED_HEADER =
  /^(?:content-length|transfer-encoding|connection|upgrade|expect|idempotency-key|polylog-.*)$/i;

/** The messages quote neither the URL nor a header, which may contain secrets. */
function* targetRules(sink: ValidatedSink): Generator<RuleViolation> {
  const url = parseSinkUrl(sink.url);
  if (url === undefined) {
    yield violation(
      'url',
      'must be a postgres, kafka, kafkas, http, https, file or s3 URL',
      'such as "postgres://hub@db/iot", "kafka://host:9092,host2:9092", "https://example.com/hook" or "file:///mnt/lake"',
    );
    return;
  }
  for (const [keys, kinds] of WRITER_KEYS) {
    for (const key of kinds.includes(url.kind) ? [] : Object.keys(keys)) {
      if (key in sink) yield violation(key, `applies only to ${kinds.join(' and ')} sinks`, 'remove it');
    }
  }
  if (url.kind !== 'parquet' && (sink.linger ?? 0) > LINGER_MS.recordsMax)
    yield violation('linger', 'must be at most 1m', 'only a parquet sink can wait longer');
  const parsed = url.kind === 'postgres' ? parsePostgresUrl(url.withoutCredentials) : undefined;
  if (typeof parsed === 'string')
    yield violation(
      'url',
      parsed,
      'docs/guides/sinks.md lists the supported parameters of libpq; a password goes in password',
    );
  const postgres = typeof parsed === 'string' ? undefined : parsed;
  if (url.kind === 'postgres') yield* postgresRules(sink);
  if (url.kind === 'parquet') yield* parquetRules(sink);
  if (url.kind === 'postgres' || url.kind === 'parquet') yield* rowRules(sink);
  if (url.kind === 'kafka' && sink.decode)
    yield violation('decode', 'does not apply to kafka sinks', 'remove it');
  if (url.kind === 'http' && !url.isTls && sink.tls !== undefined)
    yield violation('tls', 'has no effect on an unencrypted URL', 'use https://');
  if (
    (sink.password ?? url.password) !== undefined &&
    (sink.user ?? postgres?.user ?? url.user) === undefined
  )
    yield violation('user', 'is missing', 'a password needs a user name');
  yield* clientTlsRules(tlsOf(sink, postgres));
  for (const [index, header] of (sink.headers ?? []).entries()) {
    const [name] = parseHeader(header) ?? [];
    if (name === undefined)
      yield violation(
        'headers',
        `has an invalid header at position ${index + 1}`,
        'write "Name: value" in ASCII',
      );
    else if (RESERVED_HEADER.test(name)) yield violation('headers', `cannot set ${name}`, 'the sink sets it');
  }
}
