// The payloads of real devices give right readings, or a partial result.
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { Redirects } from '../../../protocols/mapping/redirects.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { registryAt } from '../../helpers/schema-registry.ts';
import { compressed, INT32, sparkplug } from '../../helpers/sparkplug.ts';
import { runCommand } from '../cli/run-command.ts';
import { appendReadings, HOUR, hubToml, MINUTE, openSeriesHub, type SeriesHub, T0 } from './fixture.ts';

const DAY = 24 * HOUR;
const rule = (keys) =>
  `[[readings]]\n${Object.entries(keys)
    .map(([key, value]) => `${key} = "${value}"\n`)
    .join('')}`;
const TOML = hubToml(
  `[mqtt]\nlast_values = true\n${[
    { match: 'gateway/+', each: 'values', name: 'id', value: 'v', time: 't' },
    { match: 'radio/+', name: 'id' },
    { match: 'logger/+', each: '', value: '1', time: '0' },
  ]
    .map(rule)
    .join('')}`,
);

let hub: SeriesHub;
beforeAll(async () => {
  hub = await openSeriesHub(TOML);
});
afterAll(() => hub.stop());

/** Stores `[timeMs, payload]` pairs, and returns a function that queries them. */
async function store(topic, ...messages) {
  const [partition] = (await hub.hub.topics.ensure(topic.split('/')[0])).partitions;
  for (const [timeMs, value] of messages)
    await appendReadings(partition, [
      {
        topic,
        timeMs,
        value: typeof value === 'string' || Buffer.isBuffer(value) ? value : JSON.stringify(value),
      },
    ]);
  return async (query = {}) =>
    (await hub.series({ filter: topic, field: '*', from: T0, step: '1m', ...query })).body;
}

/** Each field's `minute:last` pairs, and the reason if the result is partial. */
const summary = ({ series, partialReason }) => ({
  ...Object.fromEntries(
    series.map(({ field, points }) => [
      field,
      points.map(({ timeMs, last }) => `${(timeMs - T0) / MINUTE}:${last}`).join(' '),
    ]),
  ),
  partialReason,
});

it('reads each Sparkplug sample at its own time, and decodes last values', async () => {
  const sample = (minute, value, isHistorical = false) => ({
    name: 'T',
    type: INT32,
    timeMs: T0 + minute * MINUTE,
    value,
    isHistorical,
  });
  const last = async () => (await runCommand(hub, 'last spBv1.0/g/NDATA/n')).out;
  const query = await store('spBv1.0/g/NDATA/n', [
    T0 + HOUR,
    sparkplug(sample(58, 20), sample(60, 21), sample(59, 95)),
  ]);
  expect(await last()).toMatch(/ T=21\n/);
  await store('spBv1.0/g/NDATA/n', [T0 + DAY, sparkplug(sample(1, -7, true))]);
  expect(await last()).toMatch(/ T=-7 \(historical, \d{4}-/);
  for (const field of ['*', 'values.T']) {
    expect(summary(await query({ field }))).toEqual({ 'values.T': '1:-7 58:20 59:95 60:21' });
    expect((await query({ field, step: '52000w' })).series[0].points).toMatchObject([{ max: 95, last: 21 }]);
    expect((await query({ field, step: '1h', to: T0 + 59 * MINUTE })).series[0].points).toMatchObject([
      { count: 2, min: -7, max: 20 },
    ]);
  }
});

it('reads the samples and last values of a compressed Sparkplug payload', async () => {
  const payload = compressed(sparkplug({ name: 'T', type: INT32, timeMs: T0, value: 21 }), 'GZIP');
  const query = await store('spBv1.0/g/NDATA/packed', [T0, payload]);
  expect(summary(await query())).toEqual({ 'values.T': '0:21' });
  expect((await runCommand(hub, 'last spBv1.0/g/NDATA/packed')).out).toMatch(/ T=21\n/);
});

it('uses the time of the message for current Sparkplug values from a wrong clock', async () => {
  const metric = (name, timeMs, value = 1) => ({ name, type: INT32, timeMs, value });
  const query = await store('spBv1.0/g/NDATA/clock', [
    T0,
    sparkplug(metric('a', 5, 9), metric('a', 6), metric('b', 2 * T0)),
  ]);
  expect(summary(await query())).toEqual({ 'values.a': '0:1', 'values.b': '0:1' });
});

it('flags a Sparkplug metric without a birth instead of guessing', async () => {
  const query = await store('spBv1.0/g/NDATA/unborn', [
    T0,
    sparkplug({ alias: 1, value: -18 }, { name: 'U', value: -18 }),
  ]);
  for (const field of ['*', 'values.Temp'])
    expect(summary(await query({ field }))).toEqual({ partialReason: 'birth' });
  const { err } = await runCommand(hub, `series spBv1.0/g/NDATA/unborn --field * --from ${T0}`);
  expect(err).toContain('partial');
  expect(err).not.toContain('No messages');
});

const wide = (length) => Object.fromEntries(Array.from({ length }, (_, at) => [`f${at}`, at]));

it.each([
  ['300', undefined, 300, wide(300)],
  ['1001', 'fields', 1000, wide(1001)],
  ['deep', 'fields', 1, `{"a":1,"b":${'['.repeat(8)}1${']'.repeat(8)}}`],
  ['long', 'fields', 1, { a: 1, ['b'.repeat(257)]: 1 }],
  ['large', 'size', 0, { a: 1, b: 'x'.repeat(1 << 20) }],
])(
  'flags every limit, also from the cache, and only within the range: %s',
  async (name, reason, count, value) => {
    await hub.createTopic(name, 1, { 'max.message.bytes': '2000000' });
    const query = await store(`${name}/a`, [T0, value], [T0 + 1, '{}']);
    for (const body of [await query(), await query()])
      expect([body.partialReason, body.series.length]).toEqual([reason, count]);
    expect((await query({ from: T0 + 1 })).isPartial).toBe(false);
  },
);

it('reads Online and Offline, and the fields beside nan', async () => {
  const query = await store(
    'odd/a',
    [T0, 'Online'],
    [T0 + MINUTE, 'Offline'],
    [T0, '{"a":17.5,"b":nan,"nan":2,"c":[-Infinity,ovf]}'],
  );
  expect(summary(await query())).toEqual({ null: '0:1 1:0', a: '0:17.5', nan: '0:2' });
});

it('names the items of a list, and keeps the fields beside it', async () => {
  const query = await store(
    'gateway/1',
    [
      T0,
      {
        values: [
          { id: 'temp', v: 20 },
          { id: 'rpm', v: 1500 },
        ],
      },
    ],
    [
      T0 + HOUR,
      {
        t: T0 + MINUTE,
        rssi: -60,
        values: [
          { id: 'rpm', v: 1510 },
          { id: 'a.b', v: 1, t: T0 },
        ],
      },
    ],
  );
  expect(summary(await query())).toEqual({
    temp: '0:20',
    rpm: '0:1500 1:1510',
    rssi: '1:-60',
    '"a.b"': '0:1',
  });
  expect(summary(await query({ field: 'rpm', to: T0 + 2 * MINUTE }))).toEqual({ rpm: '0:1500 1:1510' });
});

it('lets `polylog series` find a name with a dot without quotes, unless that path exists', async () => {
  const values = Object.entries({ 'L1.temp': 20, 'a.b.c.d.e.f': 3, 'L2.temp': 4, L2: { temp: 5 } });
  await store('gateway/dots', [T0, { values: values.map(([id, v]) => ({ id, v })) }]);
  const series = (...fields) =>
    runCommand(hub, `series gateway/dots --from ${T0} --step 1m -o json --field ${fields.join(' --field ')}`);
  const { out, err } = await series('L1.temp', 'a.b.c.d.e.f', 'L2.temp');
  expect(summary(JSON.parse(out))).toEqual({ '"L1.temp"': '0:20', '"a.b.c.d.e.f"': '0:3', 'L2.temp': '0:5' });
  expect(err).toBe('');
  expect((await series('L3.temp')).err).toMatch(/^1 value was missing.* --field 'air."pm2.5"'/);
});

it('tells apart the sensors of one topic', async () => {
  const query = await store(
    'radio/1',
    [T0, { id: 7, c: 20 }],
    [T0, { id: 8, c: 5 }],
    [T0, { status: 'idle' }],
  );
  expect(summary(await query())).toEqual({ '7.c': '0:20', '8.c': '0:5' });
  expect(summary(await query({ field: '8.c' }))).toEqual({ '8.c': '0:5' });
});

it('reads times in every unit and as text', async () => {
  const iso = (timeMs) => new Date(timeMs).toISOString();
  const times = [
    T0 / 1000,
    `${T0}`,
    T0 * 1e3,
    T0 * 1e6,
    iso(T0),
    iso(T0).slice(0, 19),
    iso(T0 + HOUR).replace('Z', '+0100'),
  ];
  const query = await store('logger/1', [T0 + DAY, times.map((time) => [time, 3])]);
  expect((await query()).series).toMatchObject([{ points: [{ timeMs: T0, count: times.length }] }]);
});

it.each([
  ['old', 'late', { id: 'a', v: 1, t: T0 - 8 * DAY }],
  ['invalid', 'late', { id: 'a', v: 1, t: 'noon' }],
  ['unnamed', 'name', { v: 1 }],
])('flags an item that it cannot place: %s', async (name, partialReason, item) => {
  const query = await store(`gateway/${name}`, [T0, { values: [item, { id: 'a', v: 2 }] }]);
  for (const field of ['*', 'a'])
    expect(summary(await query({ field }))).toEqual({ a: '0:2', partialReason });
});

it('fails a Prometheus query only if a selected, valid reading may be missing', async () => {
  const timeMs = T0 + 30 * HOUR;
  const query = async (matchers) => {
    const range = { start: timeMs / 1000, end: (timeMs + HOUR) / 1000, step: '1h' };
    const parameters = new URLSearchParams({ query: `sum(mqtt_value{${matchers}})`, ...range });
    const { body } = await hub.call(`/prometheus/api/v1/query_range?${parameters}`);
    return body.error ?? [body.data.result[0]?.values[0][1], ...(body.warnings ?? [])].join(' ');
  };
  const fleet = 'topic=~"(gateway|spBv1.0)/.+"';
  await store('gateway/hot', [timeMs, { values: [{ id: 'c', v: 95 }] }]);
  await store(
    'gateway/junk',
    [timeMs, '{"values":['],
    [timeMs, `{"a":${'['.repeat(50_000)}"x"${']'.repeat(50_000)}}`],
  );
  await store('spBv1.0/g/NDATA/junk', [timeMs, Buffer.from('12ffff7f00', 'hex')]);
  const registry = registryAt(hub.url);
  const { id } = (await registry('POST /subjects/junk/versions', { schema: '"long"' })).body;
  await store('gateway/varint', [timeMs, Buffer.from([0, 0, 0, 0, id, ...Array(12).fill(255)])]);
  // Alias 1 with the string "x".
  await store('spBv1.0/g/NDATA/text', [timeMs, Buffer.from('120510017a0178', 'hex')]);
  await store('gateway/between-steps', [timeMs + 55 * MINUTE, wide(1001)]);
  expect([await query(fleet), await query(`${fleet},field=~"c|values\\\\.T"`)]).toEqual(['95', '95']);
  await store('gateway/bad', [timeMs, { values: [{ v: 1 }, { id: 'c', v: 1, t: 'noon' }] }]);
  expect(await query(fleet)).toMatch(/^95 a message on "gateway\/bad"/);
  await store('gateway/bad', [timeMs + 55 * MINUTE + 1, wide(1001)]);
  expect(await query(fleet)).toMatch(/^a message .* add topic!="gateway\/bad"$/);
  expect(await query(`${fleet},topic!="gateway/bad"`)).toBe('95');
  await store('spBv1.0/g/NDATA/alias', [timeMs, sparkplug({ alias: 1, value: 5 })]);
  expect(await query(`${fleet},field="c"`)).toMatch(/^95 /);
  expect(await query(`${fleet},field="values.T"`)).toContain('topic!="spBv1.0/g/NDATA/alias"');
});

it('applies a reloaded rule to stored messages', async () => {
  const query = await store('later/1', [T0 + DAY, { l: [{ n: 'a', v: 1, t: T0 - 8 * DAY }] }]);
  const range = { from: T0 - 8 * DAY };
  expect(summary(await query(range))).toMatchObject({ 'l.0.v': '1440:1' });
  await hub.reload(
    TOML + rule({ match: 'later/#', each: 'l', name: 'n', value: 'v', time: 't', lateness: '9d' }),
  );
  expect(summary(await query(range))).toEqual({ a: '-11520:1' });
});

it("reads a PLC's local times in the zone of its rule, also after a query has been cached", async () => {
  const reading = (utcHour, v) => [Date.UTC(2025, 10, 2, utcHour, 30, 1), { t: '2025-11-02 01:30:00', v }];
  // The clocks went back that night, so the PLC wrote this time twice.
  const query = await store('plc/1', reading(6, 1), reading(7, 2), [
    Date.UTC(2025, 10, 2, 9),
    { t: '2025-11-02T08:15:00Z', v: 3 },
  ]);
  const times = async () =>
    (await query({ from: '2025-11-02', to: '2025-11-03', step: '15m' })).series[0].points.map(
      ({ timeMs, last }) => `${new Date(timeMs).toISOString().slice(11, 16)} ${last}`,
    );
  const plc = { match: 'plc/+', time: 't' };
  await hub.reload(TOML + rule(plc));
  expect(await times()).toEqual(['01:30 2', '08:15 3']);
  await hub.reload(TOML + rule({ ...plc, time_zone: 'America/Chicago' }));
  expect(await times()).toEqual(['06:30 1', '07:30 2', '08:15 3']);
});

it('aligns daily totals to a time zone across daylight saving', async () => {
  const readings = {
    '01T00:00-07': 24,
    '01T23:00-07': 6,
    '02T00:00-07': 2,
    '02T23:30-08': 3,
    '03T18:00-08': 10,
  };
  const query = await store(
    'meter/1',
    ...Object.entries(readings).map(([time, kwh]) => [Date.parse(`2025-11-${time}:00`), kwh]),
  );
  const { series, fromMs } = await query({
    from: '2025-11-01',
    to: '2025-11-04',
    step: '1d',
    timeZone: 'America/Los_Angeles',
  });
  expect(series[0].points.map(({ timeMs, avg, count }) => [(timeMs - fromMs) / HOUR, avg * count])).toEqual([
    [0, 30],
    [24, 5],
    [49, 10],
  ]);
  expect(
    (await runCommand(hub, 'series meter/1 --from 2025-11-03 --step 1d --time-zone America/Los_Angeles')).out,
  ).toMatch(/2025-11-03 00:00:00 +1 +10 /);
  expect((await hub.series({ filter: 'a', timeZone: 'California' })).status).toBe(400);
});

it('includes the value before the range, also of a series that has no other', async () => {
  await store('pump/setpoint', [T0 - 20 * DAY, '18'], [T0 - 10 * DAY, '21']);
  const query = await store('pump/state', [T0 - DAY, 'OFF'], [T0 - 1, 'ON'], [T0 + 7 * HOUR, 'OFF']);
  expect((await query({ filter: 'pump/+', previous: true })).series).toMatchObject([
    { topic: 'pump/setpoint', previous: { timeMs: T0 - 10 * DAY, value: 21 }, points: [] },
    { topic: 'pump/state', previous: { timeMs: T0 - 1, value: 1 }, points: [{ last: 0 }] },
  ]);
  expect((await query({ filter: 'pump/+' })).series).toHaveLength(1);
});

it('says where retention ends, and how to change it', async () => {
  const query = await store('kept/a', [T0 - 20 * DAY, '1'], [T0, '2']);
  await hub.hub.topics.partition('kept', 0).deleteRecords(1);
  expect((await query({ from: '-30d' })).retention).toEqual({
    startMs: T0,
    suggestedDays: 30,
    kafkaTopic: 'kept',
  });
  expect((await query()).retention).toBeUndefined();
  const [, advice] = /`polylog (.*)`/.exec((await runCommand(hub, 'series kept/a --from -30d')).err);
  await runCommand(hub, advice);
  expect(hub.hub.topics.describeConfig('kept')).toContainEqual(
    expect.objectContaining({ name: 'retention.ms', value: `${30 * DAY}` }),
  );
  expect((await query({ from: '-10d' })).retention).toEqual({ startMs: T0, kafkaTopic: 'kept' });
});

it('finds the redirects from before the index, and is partial until then', async () => {
  const directory = temporaryDirectory();
  // The index of last values would take the failed read.
  const start = () => openSeriesHub(hubToml('[mqtt]\nlast_values = false\n'), undefined, directory.path);
  // Like an older release, the first run does not mark the index as complete.
  const addMark = vi.spyOn(Redirects.prototype, 'addMark').mockReturnValue();
  onTestFinished(() => addMark.mockRestore());
  let running = await start();
  onTestFinished(() => running.stop().then(directory.remove));
  await appendReadings((await running.createTopic('enriched'))[0], [
    { topic: 'plant/7', timeMs: T0, value: '1', by: 'header' },
  ]);
  await appendReadings((await running.createTopic('orders'))[0], [
    { topic: 'orders/7', timeMs: T0, value: '1' },
  ]);
  const query = async () => summary((await running.series({ filter: 'plant/7', from: T0, step: '1m' })).body);
  const failRead = (topic) =>
    vi
      .spyOn(running.hub.topics.partition(topic, 0), 'read')
      .mockResolvedValueOnce({ refused: 'storage', message: 'EIO' });
  await running.stop();
  addMark.mockRestore();
  running = await start();
  failRead('enriched');
  expect([await query(), await query()]).toEqual([{ partialReason: 'indexing' }, { null: '0:1' }]);
  expect(running.hub.mapping.redirectStarts('plant/7').size).toBe(0);
  running = await running.stop().then(start);
  failRead('orders');
  expect(await query()).toEqual({ null: '0:1' });
});
