// Every interface that reads a time reads the same spellings. interop/postgres-writer.ts gives them to a sink.
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { runCommandLine } from '../../src/cli/program.ts';
import { parseTimeArgument } from '../../src/cli/time-argument.ts';
import { parseTime as parseTypedTime } from '../../src/dashboard/format/times.ts';
import { SkippingClock } from '../helpers/clocks.ts';
import { startCluster } from '../helpers/cluster.ts';
import { startHub, type TestHub } from '../helpers/hub.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { kafkajsOn } from '../helpers/kafka-clients.ts';
import { mqttJsOn, Queue } from '../helpers/mqtt-clients.ts';
import { setSystemZone } from '../helpers/system-zone.ts';
import {
  COMPACT_SPELLINGS,
  LOCAL_SPELLINGS,
  LOCAL_ZONE,
  MEANT_MS,
  REFUSED_SPELLINGS,
  ZONED_SPELLINGS,
} from '../helpers/time-spellings.ts';
import { itemsOf, LISTENER, readingsOf } from './bridge-fixture.ts';

const REFUSED = 'refused';
/** The topic `around` has a record at each of these times, so a position shows the time that was read. */
const TIMES = [MEANT_MS - 1, MEANT_MS, MEANT_MS + 1];
const RULES = `[[readings]]
match = "zoned/+"
time = "t"
time_zone = "${LOCAL_ZONE}"
[[readings]]
match = "plain/+"
time = "t"
`;

async function openSingle(clock: SkippingClock) {
  const directory = temporaryDirectory();
  const hub = await startHub(directory.path, RULES, { clock });
  return { hub, close: () => hub.stop().then(directory.remove) };
}

async function openCluster(clock: SkippingClock) {
  const cluster = await startCluster({ toml: LISTENER + RULES, clock });
  return { hub: cluster.node(2), close: () => cluster.stop() };
}

describe.each([
  ['one node', openSingle],
  ['a cluster', openCluster],
])('on %s', (_title, open) => {
  let hub: TestHub;
  let device: Awaited<ReturnType<typeof mqttJsOn>>;
  let producer: ReturnType<ReturnType<typeof kafkajsOn>['producer']>;
  let close: () => Promise<void>;
  let count = 0;
  const publishAt = (topic: string, time: unknown, payload = '1') =>
    device.publishAsync(topic, payload, {
      qos: 1,
      properties: { userProperties: { 'polylog.timestamp': `${time}` } },
    });
  /** Undefined if the request is refused as invalid. */
  async function call(path: string, query: Record<string, string>, body?: object) {
    const init = body && {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    };
    const response = await fetch(`${hub.adminUrl}${path}?${new URLSearchParams(query)}`, init);
    const text = await response.text();
    expect([200, 400], text).toContain(response.status);
    return response.ok ? JSON.parse(text.split('\n')[0]!) : undefined;
  }
  const refusedWith = (expected: object) => (error: unknown) => {
    expect(error).toMatchObject(expected);
    return undefined;
  };

  beforeAll(async () => {
    const clock = new SkippingClock();
    clock.skewMs = MEANT_MS + 3_600_000 - Date.now();
    ({ hub, close } = await open(clock));
    device = await mqttJsOn(hub.mqttPort, 5);
    for (const timeMs of TIMES) await publishAt('around/1', timeMs, `${timeMs}`);
    await hub.broker.hub.topics.ensure('jobs');
    producer = kafkajsOn(hub.kafkaPort).producer();
    await producer.connect();
  });
  afterAll(async () => {
    await producer.disconnect();
    await device.endAsync(true);
    await close();
  });

  const readings = (topic: string) => async (text: string) => {
    const filter = `${topic}/${count++}`;
    await device.publishAsync(filter, JSON.stringify({ t: text, v: 1 }), { qos: 1 });
    const { series, partialReason } = await call('/api/v1/series', {
      filter,
      field: 'v',
      from: `${MEANT_MS - 1000}`,
      to: `${MEANT_MS + 1000}`,
      step: '1s',
    });
    if (series[0]?.points[0]) return series[0].points[0].timeMs;
    const all = await call('/api/v1/series', { filter, field: 'v', from: '-1d' });
    return (partialReason ?? all.partialReason) === 'late' ? undefined : all;
  };
  const seriesFrom = (extra: object) => async (from: string) =>
    (
      await call('/api/v1/series', {
        filter: 'around/1',
        from,
        to: `${MEANT_MS + 1000}`,
        step: '1',
        ...extra,
      })
    )?.series[0].points[0].timeMs;

  /** Each returns the time that it has read, or undefined if it refuses the text. */
  const withoutZone: Record<string, (text: string) => Promise<number | undefined>> = {
    async 'polylog.timestamp'(text) {
      const stored = await publishAt('stated/1', text).then(
        () => readingsOf(hub, 'stated'),
        refusedWith({ code: 0x99 }),
      );
      return stored?.at(-1)?.timestampMs;
    },
    async 'polylog.from'(text) {
      const client = await mqttJsOn(hub.mqttPort, 5);
      onTestFinished(() => client.endAsync(true));
      const times = new Queue<number>();
      client.on('message', (_topic, payload) => times.push(Number(payload)));
      return client
        .subscribeAsync('around/#', { qos: 1, properties: { userProperties: { 'polylog.from': text } } })
        .then(() => times.next(), refusedWith({ packet: { granted: [0x83] } }));
    },
    'offsets?at': async (at) =>
      (await call('/api/v1/topics/around/offsets', { at }))?.partitions[0].at[0].timestampMs,
    'records?from': async (from) => (await call('/api/v1/topics/around/records', { from }))?.timestampMs,
    'series?from': seriesFrom({}),
    async 'groups reset'(text) {
      const reset = await call(
        '/api/v1/groups/readers/offsets:reset',
        {},
        { to: `time:${text}`, topics: ['around'], dryRun: true },
      );
      return reset && TIMES[reset.partitions[0].after];
    },
    async consume(text) {
      const chunks: string[] = [];
      const write = (data: unknown) => chunks.push(String(data)) > 0;
      const io = {
        out: write,
        write: async (data: unknown) => write(data),
        err() {},
        environment: { POLYLOG_ADMIN: hub.adminUrl },
        workingDirectory: '/',
      };
      const exitCode = await runCommandLine(['consume', 'around', `@${text}:+1`, '--format', '%v'], io);
      return exitCode === 2 ? undefined : Number(chunks.join(''));
    },
    'restore --at': (text) =>
      Promise.try(parseTimeArgument, text).catch(refusedWith({ code: 'commander.invalidArgument' })),
  };
  const withZone = {
    '[[readings]] with time_zone': readings('zoned'),
    'series?from with timeZone': seriesFrom({ timeZone: LOCAL_ZONE }),
  };

  async function readAll(read: (text: string) => Promise<number | undefined>, texts: readonly string[]) {
    const results: Record<string, unknown> = {};
    for (const text of texts) results[text] = (await read(text)) ?? REFUSED;
    return results;
  }
  const each = (texts: readonly string[], result: unknown) =>
    Object.fromEntries(texts.map((text) => [text, result]));
  async function check(
    read: (text: string) => Promise<number | undefined>,
    meant: readonly string[],
    refused: readonly string[],
  ) {
    expect(await readAll(read, [...meant, ...refused])).toEqual({
      ...each(meant, MEANT_MS),
      ...each(refused, REFUSED),
    });
  }

  it.each(Object.keys(withoutZone))('%s reads the zoned spellings, and refuses the others', async (name) => {
    setSystemZone('America/Los_Angeles');
    await check(withoutZone[name]!, ZONED_SPELLINGS, [...LOCAL_SPELLINGS, ...REFUSED_SPELLINGS]);
  });

  it.each(Object.entries(withZone))('%s reads the local spellings too', async (_name, read) => {
    await check(read, [...ZONED_SPELLINGS, ...LOCAL_SPELLINGS], REFUSED_SPELLINGS);
  });

  it('[[readings]] reads compact dates, and local times in UTC by default', async () => {
    setSystemZone('America/Los_Angeles');
    await check(readings('zoned'), COMPACT_SPELLINGS, ['260701100000']);
    await check(readings('plain'), ['2026-07-01 10:00', '20260701100000'], ['2026-07-01 15:30 IST']);
  });

  it('polylog.delay.due reads the zoned spellings, and refuses the others', async () => {
    const nextDayMs = 86_400_000;
    // A past time means now, so each spelling is moved to the next day.
    const nextDay = (text: string) =>
      text
        .replace('07-01', '07-02')
        .replace('06-30', '07-01')
        .replace('1782900000', '1782986400')
        .replace('1.7829e', '1.7829864e');
    const read = async (text: string) => {
      const headers = { 'polylog.delay.topic': 'jobs', 'polylog.delay.due': nextDay(text) };
      const sent = await producer
        .send({ topic: '__mqtt_delayed', messages: [{ value: '1', headers }] })
        .catch(refusedWith({ type: 'INVALID_RECORD' }));
      return sent && MEANT_MS;
    };
    await check(read, ZONED_SPELLINGS, [...LOCAL_SPELLINGS, ...REFUSED_SPELLINGS]);
    await expect
      .poll(async () => (await itemsOf<{ dueMs: number }>(hub, 'delayed/messages')).map(({ dueMs }) => dueMs))
      .toEqual(ZONED_SPELLINGS.map(() => MEANT_MS + nextDayMs));
  });

  it("the Prometheus API reads the text, and keeps Prometheus's seconds", async () => {
    const read = async (time: string) =>
      (await call('/prometheus/api/v1/query', { query: '1', time }))?.data.result[0] * 1000 || undefined;
    const isText = (text: string) => Number.isNaN(Number(text));
    await check(
      read,
      ['1782900000', ...ZONED_SPELLINGS.filter(isText)],
      [...LOCAL_SPELLINGS, ...REFUSED_SPELLINGS].filter(isText),
    );
  });
});

it("the dashboard reads local times in the browser's zone", () => {
  setSystemZone(LOCAL_ZONE);
  for (const text of [...ZONED_SPELLINGS, ...LOCAL_SPELLINGS])
    expect([text, parseTypedTime(text)]).toEqual([text, MEANT_MS]);
  for (const text of REFUSED_SPELLINGS) expect(() => parseTypedTime(text)).toThrow('is not a time');
});
