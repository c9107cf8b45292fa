// Probes of `[[sink]]`. Each probe has its own sink and topic.
import { expect, onTestFinished, vi } from 'vitest';
import type { SinkOptions } from '../../../../protocols/port/index.ts';
import { parseColumnSource } from '../../../../src/config/sink-postgres.ts';
import { RunningSink } from '../../../../src/features/sinks/running-sink.ts';
import { SinkEndpoint, type SinkRequest } from '../../../helpers/sink-endpoint.ts';
import { publish } from '../../features/sinks/sink-hub.ts';
import { each, POLL, type Probe, type ProbedHub, type Probes, probe, type Settings } from './probe.ts';

export const sinkEndpoint = await SinkEndpoint.start();
let sinkCount = 0;

function newSink() {
  const name = `sink-${++sinkCount}`;
  const settings = {
    'sink.*.name': name,
    'sink.*.topics': [name],
    'sink.*.url': sinkEndpoint.url,
    'sink.*.linger': '0s',
  };
  return { name, settings };
}

/** A reload restarts sinks in the background. The returned function waits for the next run of the configured sink. */
function runsOf({ running: { broker } }: ProbedHub): () => Promise<RunningSink> {
  const spy = vi.spyOn(RunningSink.prototype, 'positions');
  onTestFinished(() => spy.mockRestore());
  let previous: RunningSink | undefined;
  const current = () =>
    broker.sinks!.positions(broker.sinks!.list()[0]!.name) && (spy.mock.contexts.at(-1) as RunningSink);
  return () =>
    vi.waitFor(() => {
      const run = current();
      if (run === undefined || run === previous) throw new Error('the sink has not restarted');
      previous = run;
      return run;
    }, POLL);
}

/** Reads the request that delivers a new record, whose value is a JSON array. */
function sends(
  values: Probe['values'],
  results: Probe['results'],
  read: (request: SinkRequest) => unknown,
  given: Settings = {},
): Probe {
  const { name, settings } = newSink();
  const open = (hub: ProbedHub) => {
    const nextRun = runsOf(hub);
    return async () => {
      await nextRun();
      const marker = `marker-${hub.newName()}-`;
      await publish(hub.hub, name, [JSON.stringify([marker])]);
      const find = () => sinkEndpoint.accepted.find(({ body }) => body.includes(marker));
      await expect.poll(find, POLL).toBeDefined();
      return read(find()!);
    };
  };
  return probe(values, results, open, { ...settings, ...given });
}

/** Reads the options of the restarted sink, which its copiers and writer use. It has no records, so it never connects. */
function restartsWith(
  values: Probe['values'],
  read: (options: SinkOptions) => unknown,
  given: Settings = {},
  results = values,
): Probe {
  const open = (hub: ProbedHub) => {
    const nextRun = runsOf(hub);
    return async () => read((await nextRun()).options);
  };
  return probe(values, results, open, { ...newSink().settings, ...given });
}

const kafka = ({ target }: SinkOptions) => (target.kind === 'kafka' ? target : expect.unreachable());
const postgres = ({ target }: SinkOptions) => (target.kind === 'postgres' ? target : expect.unreachable());
const credentialsOf = ({ headers }: SinkRequest) => atob(headers.authorization!.replace('Basic ', ''));

const LOGIN = { 'sink.*.user': 'ann', 'sink.*.password': 'first' };
const KAFKA = { ...LOGIN, 'sink.*.url': `kafka://127.0.0.1:${sinkEndpoint.port}` };
const POSTGRES = {
  'sink.*.url': `postgres://hub@127.0.0.1:${sinkEndpoint.port}/plant`,
  'sink.*.table': 'readings',
  'sink.*.columns.*.name': 'a',
  'sink.*.columns.*.from': 'offset',
};

const parquet = ({ target }: SinkOptions) => (target.kind === 'parquet' ? target : expect.unreachable());
const S3 = {
  'sink.*.url': 's3://lake/hub',
  'sink.*.endpoint': sinkEndpoint.url,
  'sink.*.access_key_id': 'id',
  'sink.*.secret_access_key': 'secret',
};

export const SINK_PROBES: Probes = {
  'sink.*.url': sends([`${sinkEndpoint.url}/a`, `${sinkEndpoint.url}/b`], ['/a', '/b'], ({ path }) => path),
  'sink.*.user': sends(['ann', 'bob'], ['ann:first', 'bob:first'], credentialsOf, LOGIN),
  'sink.*.password': sends(['first', 'second'], ['ann:first', 'ann:second'], credentialsOf, LOGIN),
  'sink.*.headers': sends([['X-Key: a'], ['X-Key: b']], ['a', 'b'], ({ headers }) => headers['x-key']),
  'sink.*.hmac_secret': sends(
    [undefined, 'secret'],
    [false, true],
    ({ headers }) => 'polylog-signature' in headers,
  ),
  'sink.*.format': sends(['json', 'ndjson'], ['[', '{'], ({ body }) => body.toString()[0]),
  'sink.*.value_encoding': sends(
    ['utf8', 'json'],
    ['string', 'object'],
    ({ body }) => typeof JSON.parse(body.toString()).at(-1).value,
  ),
  ...each(
    ['ca', 'cert', 'key', 'server_name'].map((key) => `sink.*.tls.${key}`),
    {
      file: 'src/features/sinks/http-sink.slow.test.ts',
      title: 'verifies an HTTPS endpoint, and presents a client certificate',
    },
  ),

  'sink.*.name': restartsWith(['first', 'second'], ({ name }) => name),
  'sink.*.topics': restartsWith([['sink-a'], ['sink-b']], ({ topics }) => topics),
  'sink.*.mqtt': restartsWith([[], ['a/#']], ({ mqttFilters }) => mqttFilters),
  'sink.*.where': restartsWith([undefined, 'a > 1'], ({ where }) => where),
  'sink.*.from': restartsWith(['earliest', 'latest'], ({ from }) => from),
  'sink.*.dead_letter_topic': restartsWith([undefined, 'rejected'], (sink) => sink.deadLetterTopic),
  'sink.*.decode': restartsWith([false, true], (sink) => sink.decodes),
  'sink.*.reject_statuses': restartsWith(
    [[409], [410]],
    ({ target }) => target.kind === 'http' && target.rejectStatuses,
  ),
  'sink.*.batch_records': restartsWith([1, 2], (sink) => sink.batchRecordsMax),
  'sink.*.batch_size': restartsWith(['1KiB', '2KiB'], (sink) => sink.batchBytesMax, {}, [1024, 2048]),
  'sink.*.concurrency': restartsWith([1, 2], (sink) => sink.concurrency),
  'sink.*.linger': restartsWith(['1s', '2s'], (sink) => sink.lingerMs, {}, [1000, 2000]),
  'sink.*.timeout': restartsWith(['1s', '2s'], (sink) => sink.timeoutMs, {}, [1000, 2000]),
  'sink.*.retry_delay_max': restartsWith(['1s', '2s'], (sink) => sink.retryDelayMaxMs, {}, [1000, 2000]),

  'sink.*.topic_prefix': restartsWith(['a.', 'b.'], (sink) => kafka(sink).topicPrefix, KAFKA),
  'sink.*.keep_partitions': restartsWith([false, true], (sink) => kafka(sink).keepsPartitions, KAFKA),
  'sink.*.compression': restartsWith(['none', 'gzip'], (sink) => kafka(sink).compression, KAFKA),
  'sink.*.mechanism': restartsWith(
    ['scram-sha-256', 'scram-sha-512'],
    (sink) => kafka(sink).mechanism,
    KAFKA,
  ),

  'sink.*.endpoint': restartsWith(
    [`${sinkEndpoint.url}/a`, `${sinkEndpoint.url}/b`],
    (sink) => parquet(sink).endpoint,
    S3,
  ),
  'sink.*.addressing': restartsWith([undefined, 'path'], (sink) => parquet(sink).addressing, S3),
  'sink.*.old_versions': restartsWith(['keep', 'delete'], (sink) => parquet(sink).oldVersions, S3),
  'sink.*.region': restartsWith(['a', 'b'], (sink) => parquet(sink).region, S3),
  'sink.*.credentials': restartsWith([undefined, 'keys'], (sink) => parquet(sink).credentials, S3),
  'sink.*.access_key_id': restartsWith(['a', 'b'], (sink) => parquet(sink).accessKeyId, S3),
  'sink.*.secret_access_key': restartsWith(['a', 'b'], (sink) => parquet(sink).secretAccessKey, S3),
  'sink.*.session_token': restartsWith(['a', 'b'], (sink) => parquet(sink).sessionToken, S3),
  'sink.*.columns.*.type': restartsWith(['int64', 'double'], (sink) => parquet(sink).columns[0]?.type, {
    ...S3,
    'sink.*.columns.*.name': 'a',
    'sink.*.columns.*.from': 'offset',
  }),

  'sink.*.table': restartsWith(['a', 'b'], (sink) => postgres(sink).table, POSTGRES),
  'sink.*.upsert': restartsWith([undefined, ['a']], (sink) => postgres(sink).upsert, POSTGRES, [[], ['a']]),
  'sink.*.rows_from': restartsWith(['value', 'value.a'], (sink) => postgres(sink).rowsFrom, POSTGRES, [
    [],
    ['a'],
  ]),
  'sink.*.time_zone': restartsWith(['UTC', 'Asia/Tokyo'], (sink) => postgres(sink).timeZone, POSTGRES),
  'sink.*.columns.*.name': restartsWith(['a', 'b'], (sink) => postgres(sink).columns[0]?.name, POSTGRES),
  'sink.*.columns.*.from': restartsWith(
    ['offset', 'time'],
    (sink) => postgres(sink).columns[0]?.from,
    POSTGRES,
    [parseColumnSource('offset'), parseColumnSource('time')],
  ),
};
