// Records become Parquet files, which another implementation reads back.
import { parquetMetadata } from 'hyparquet';
import { expect, it } from 'vitest';
import { DayFiles } from '../../../../src/features/sinks/writers/parquet/day-files.ts';
import { pack, unpack } from '../../../../src/features/sinks/writers/parquet/packed-records.ts';
import { Rows } from '../../../../src/features/sinks/writers/parquet/rows.ts';
import { parquetRows } from '../../../helpers/parquet-files.ts';
import { readSink, SOURCE, sinkRecord, TIME_MS } from '../../../helpers/sink-writer.ts';

const DAY_MS = 86_400_000;

function filesFor(keys: object, readings: object[] = []) {
  const { config, issues } = readSink({ url: 'file:///lake', ...keys }, { readings });
  expect(issues).toBeUndefined();
  const files = new DayFiles(config!.broker.sinks![0]!.target);
  const add = (records) => {
    const packed = pack(records);
    return files.add(unpack(packed), SOURCE, packed.bytes.length, false);
  };
  return { files, add };
}

async function encode(keys: object, ...records) {
  const { files, add } = filesFor(keys);
  add(records);
  const days = files
    .finish()
    .map(async ({ day, bytes }) => (await parquetRows(bytes)).map((row) => ({ day, ...row })));
  return (await Promise.all(days)).flat();
}

const cell = async (type: string, json: string, keys = {}) =>
  (
    await encode({ columns: [{ name: 'v', from: 'value.v', type }], ...keys }, sinkRecord(0, `{"v":${json}}`))
  )[0].v;

it('keeps every byte of a record in the default columns', async () => {
  const binary = Buffer.from([0xff, 0]);
  const header = (name, value) => ({ name, value: Buffer.from(value) });
  const rows = await encode(
    {},
    sinkRecord(0, ' {"n": 12345678901234567890.10, "s": "\\u00e9"}', {
      key: Buffer.from('é'),
      mqttTopic: 'a/b',
      headers: [header('h', binary)],
      attributes: [header('mqtt.topic', 'a/b'), header('mqtt.qos', '1')],
    }),
    sinkRecord(1, binary, { key: binary }),
    sinkRecord(2, 'online'),
    sinkRecord(3, '"\\ud800"'),
    sinkRecord(4, '', { key: Buffer.alloc(0) }),
    sinkRecord(5, null),
    sinkRecord(6, binary, { decoded: { value: Buffer.from('{"a":1}') } }),
  );
  const bytes = (text) => new Uint8Array(Buffer.from(text));
  expect(rows[0]).toEqual({
    day: '2026-01-02',
    topic: 'plant',
    partition: 0n,
    offset: 0n,
    time: new Date(TIME_MS),
    key: 'é',
    key_bytes: null,
    mqtt_topic: 'a/b',
    headers: '[{"name":"h","value":"/wA=","encoding":"base64"},{"name":"mqtt.qos","value":"1"}]',
    value: ' {"n": 12345678901234567890.10, "s": "\\u00e9"}',
    value_bytes: null,
    value_text: null,
  });
  expect(
    rows.slice(1).map((row) => [row.key, row.key_bytes, row.value, row.value_bytes, row.value_text]),
  ).toEqual([
    [null, bytes(binary), null, bytes(binary), null],
    [null, null, null, bytes('online'), 'online'],
    [null, null, null, bytes('"\\ud800"'), '"\\ud800"'],
    ['', null, null, bytes(''), ''],
    [null, null, null, null, null],
    [null, null, '{"a":1}', null, null],
  ]);
});

it('files an implausible time under the day of arrival, and keeps its value', async () => {
  const times = [Date.UTC(2000, 0, 1), Date.UTC(2000, 0, 1) - 1, TIME_MS + DAY_MS, TIME_MS + DAY_MS + 1, -1];
  const rows = await encode(
    {},
    ...times.map((timestampMs, offset) => sinkRecord(offset, '1', { timestampMs, arrivalMs: TIME_MS })),
  );
  expect(
    rows.sort((a, b) => Number(a.offset - b.offset)).map(({ day, time }) => [day, time?.getTime()]),
  ).toEqual([
    ['2000-01-01', times[0]],
    ['2026-01-02', times[1]],
    ['2026-01-03', times[2]],
    ['2026-01-02', times[3]],
    ['2026-01-02', undefined],
  ]);
});

it.each([
  ['int64', '9223372036854775807', 2n ** 63n - 1n],
  ['int64', '"-9223372036854775808"', -(2n ** 63n)],
  ['int64', '21.0', 21n],
  ['int64', '1.5e3', 1500n],
  ['int64', '-0', 0n],
  ['int64', 'null', null],
  ['double', '21.299999999999997', 21.299999999999997],
  ['double', '"21.5"', 21.5],
  ['double', '0', 0],
  ['double', '6.02e23', 6.02e23],
  ['double', '"NaN"', Number.NaN],
  ['boolean', 'false', false],
  ['boolean', '1', true],
  ['string', '12345678901234567890', '12345678901234567890'],
  ['string', '{"id": [9007199254740993]}', '{"id":[9007199254740993]}'],
  ['string', '1.10', '1.10'],
  ['string', '[0.0000001, -0, 2.0]', '[0.0000001,-0,2.0]'],
  ['string', '"\\u0000😀"', '\0😀'],
  ['timestamp', '"2027-01-08T10:00:00+01:00"', new Date('2027-01-08T09:00:00Z')],
  ['timestamp', '1799400000.5', new Date(1_799_400_000_500)],
  ['timestamp', '1799400000500000000', new Date(1_799_400_000_500)],
])('stores in a column of %s the value %s', async (type, json, expected) => {
  expect(await cell(type, json)).toEqual(expected);
});

it.each([
  ['int64', '21.5'],
  ['int64', '1.0000000000000000001'],
  ['int64', '9223372036854775808'],
  ['int64', '1e-999'],
  ['int64', '1e999999999'],
  ['int64', '""'],
  ['int64', 'true'],
  ['double', '9007199254740993'],
  ['double', '9007199254740993.0'],
  ['double', '1e999'],
  ['double', '1e-999'],
  ['double', '"0x10"'],
  ['double', '[1]'],
  ['boolean', '2'],
  ['string', '"\\ud800"'],
  ['timestamp', '12345'],
  ['timestamp', '8e21'],
  ['timestamp', '"9999-12-31T23:59:59.9999999Z"'],
  ['timestamp', '"0000-12-31T00:00:00Z"'],
  ['timestamp', '"2027-02-30T00:00:00Z"'],
])('rejects for a column of %s the value %s', async (type, json) => {
  const summary = `a value does not fit the ${type} column "v"`;
  await expect(cell(type, json)).rejects.toMatchObject({ code: 'rejected', offset: 0, summary });
});

function timeCell(json: string, hasNanoseconds: boolean) {
  const columns = [{ name: 'v', from: 'value.v', type: 'timestamp' }];
  const { target } = readSink({ url: 'file:///lake', columns }).config!.broker.sinks![0]!;
  const rows = [];
  new Rows({ ...target, hasNanoseconds }).forEach(sinkRecord(0, `{"v":${json}}`), SOURCE, (row) =>
    rows.push(row),
  );
  return rows[0][0];
}

// The microseconds of the texts with a date are PostgreSQL's.
it.each([
  ['"2027-01-08T10:20:00.123456789+01:00"', 1_799_400_000_123_457n, 1_799_400_000_123_456_789n],
  ['"2027-01-08T09:20:00.9999999Z"', 1_799_400_001_000_000n, 1_799_400_000_999_999_900n],
  ['"2027-01-08T09:20:00.0000005Z"', 1_799_400_000_000_000n, 1_799_400_000_000_000_500n],
  ['"2027-01-08T09:20:00.0000015Z"', 1_799_400_000_000_002n, 1_799_400_000_000_001_500n],
  ['"2027-01-08T09:20:00.0000025Z"', 1_799_400_000_000_002n, 1_799_400_000_000_002_500n],
  ['"2027-01-08T09:20:00.1234567891Z"', 1_799_400_000_123_457n, 1_799_400_000_123_456_789n],
  ['"2027-01-08 09:20:00.123456789000 UTC"', 1_799_400_000_123_457n, 1_799_400_000_123_456_789n],
  ['"2262-01-01T00:00:00.000000001Z"', 9_214_646_400_000_000n, 9_214_646_400_000_000_001n],
  ['"1969-12-31T23:59:59.000000001Z"', -1_000_000n, -999_999_999n],
  ['"20270108092000.1234567"', 1_799_400_000_123_457n, 1_799_400_000_123_456_700n],
  ['20270108092000123', 1_799_400_000_123_000n, 1_799_400_000_123_000_000n],
  ['1799400000.1234567', 1_799_400_000_123_457n, 1_799_400_000_123_456_700n],
  ['1799400000123.4568', 1_799_400_000_123_457n, 1_799_400_000_123_456_800n],
  ['1799400000123456', 1_799_400_000_123_456n, 1_799_400_000_123_456_000n],
  ['1799400000123456789', 1_799_400_000_123_457n, 1_799_400_000_123_456_789n],
  ['1799400000999999999', 1_799_400_001_000_000n, 1_799_400_000_999_999_999n],
  ['1.799400000123456789e9', 1_799_400_000_123_457n, 1_799_400_000_123_456_789n],
  ['1.7994e12', 1_799_400_000_000_000n, 1_799_400_000_000_000_000n],
  ['0', 0n, 0n],
])('rounds the time %s to microseconds, or to the nanoseconds of an older folder', (json, ...expected) => {
  expect([timeCell(json, false), timeCell(json, true)]).toEqual(expected);
});

it.each([
  ['"0001-01-01T00:00:00Z"', -62_135_596_800_000_000n],
  ['"9999-12-31T23:59:59.999999Z"', 253_402_300_799_999_999n],
])('stores the time %s, which nanoseconds cannot hold', (json, expected) => {
  expect(timeCell(json, false)).toBe(expected);
  expect(() => timeCell(json, true)).toThrow('is not a time in the years 1678 to 2261');
});

it('gives each timestamp a converted type and bounds', () => {
  const { files, add } = filesFor({
    columns: [
      { name: 'at', from: 'time' },
      { name: 'v', from: 'value', type: 'timestamp' },
    ],
  });
  add([sinkRecord(0, '1799400000.5')]);
  const { schema, row_groups } = parquetMetadata(files.finish()[0].bytes.buffer);
  expect(schema.slice(1)).toMatchObject([
    { converted_type: 'TIMESTAMP_MILLIS', logical_type: { unit: 'MILLIS' } },
    { converted_type: 'TIMESTAMP_MICROS', logical_type: { unit: 'MICROS' } },
  ]);
  expect(row_groups[0].columns.map(({ meta_data }) => meta_data.statistics.max_value)).toEqual([
    new Date(TIME_MS),
    new Date(1_799_400_000_500),
  ]);
});

const TRUCKS = {
  rows_from: 'value.list',
  columns: [
    { name: 'made', from: 'value.list.made', type: 'timestamp' },
    { name: 'sent', from: 'value.t', type: 'timestamp' },
    { name: 'at', from: 'value.list.t', type: 'timestamp' },
  ],
};
const TRUCK_RULE = { match: 'trucks/+', each: 'list', time: 't' };

it.each([
  ['two days late', 'trucks/1', { list: [{ t: TIME_MS - 2 * DAY_MS }] }, '2025-12-31'],
  ['as late as the rule allows', 'trucks/1', { list: [{ t: TIME_MS - 7 * DAY_MS }] }, '2025-12-26'],
  ['later than that', 'trucks/1', { list: [{ t: TIME_MS - 7 * DAY_MS - 1 }] }, '2026-01-02'],
  ['from the future', 'trucks/1', { list: [{ t: TIME_MS + DAY_MS }] }, '2026-01-02'],
  ['with the time of its payload', 'trucks/1', { t: TIME_MS - DAY_MS, list: [{}] }, '2026-01-01'],
  ['with its own time too', 'trucks/1', { t: TIME_MS, list: [{ t: TIME_MS - DAY_MS }] }, '2026-01-01'],
  ['with only another time', 'trucks/1', { list: [{ made: TIME_MS - DAY_MS }] }, '2026-01-02'],
  ['whose first rule has no time', 'trucks/plain', { list: [{ t: TIME_MS - DAY_MS }] }, '2026-01-02'],
  ['without a rule', 'ships/1', { list: [{ t: TIME_MS - DAY_MS }] }, '2026-01-02'],
  ['of another Kafka topic', undefined, { list: [{ t: TIME_MS - DAY_MS }] }, '2026-01-02'],
])('dates a reading %s', (_, mqttTopic, payload, day) => {
  const { files, add } = filesFor(TRUCKS, [{ match: 'trucks/plain' }, TRUCK_RULE]);
  expect(add([sinkRecord(0, JSON.stringify(payload), { mqttTopic })])).toBe(1);
  expect(files.finish()).toMatchObject([{ day }]);
});

it('accepts one upload with more days than a commit usually has', () => {
  const { files, add } = filesFor(TRUCKS, [{ ...TRUCK_RULE, lateness: '3650d' }]);
  const list = Array.from({ length: 1400 }, (_, days) => ({ t: TIME_MS - days * DAY_MS }));
  const upload = sinkRecord(0, JSON.stringify({ list }), { mqttTopic: 'trucks/1' });
  expect(() => add([upload, upload])).toThrow(expect.objectContaining({ offset: undefined }));
  expect(add([upload])).toBe(1400);
  expect(files.finish()).toHaveLength(1400);
});

it('keeps JSON with invalid UTF-8 out of the text columns, where it would make the file unreadable', async () => {
  const values = ['22ff22', '22eda08022', '22c08022'].map((hex) => Buffer.from(hex, 'hex'));
  const rows = await encode({}, ...values.map((value, offset) => sinkRecord(offset, value)));
  expect(rows.map((row) => [row.value, row.value_text])).toEqual(Array(3).fill([null, null]));
});

// The writer keeps the bounds of every row group in memory, whole, until the file ends.
it.each([
  [['a', 'b'], 'b'],
  [['a', 'b'.repeat(100_000)], undefined],
  [['😀', 'b'.repeat(100_000)], undefined],
])('has bounds only for short strings %#', (values, max) => {
  const { files, add } = filesFor({ columns: [{ name: 'v', from: 'value' }] });
  add(values.map((value, offset) => sinkRecord(offset, value)));
  const [{ columns }] = parquetMetadata(files.finish()[0].bytes.buffer).row_groups;
  expect(columns[0].meta_data.statistics).toMatchObject({ null_count: 0n, max_value: max });
});

it.each(['a', 'a/b/c', '/a//', '/'])('splits the topic %s into levels', async (mqttTopic) => {
  const columns = [1, 2, 3, 4, 5].map((level) => ({ name: `l${level}`, from: `level.${level}` }));
  const [row] = await encode({ columns }, sinkRecord(0, '1', { mqttTopic }));
  expect(columns.map(({ name }) => row[name])).toEqual(
    columns.map((_, at) => mqttTopic.split('/')[at] ?? null),
  );
});

it('reads a time without a zone in time_zone', async () => {
  const time = await cell('timestamp', '"2027-01-08 10:00"', { time_zone: 'Asia/Tokyo' });
  expect(time).toEqual(new Date('2027-01-08T01:00:00Z'));
});

it('makes a row of each element, with the other parts of its record', async () => {
  const columns = [
    { name: 'at', from: 'time' },
    { name: 'device', from: 'level.2', type: 'int64' },
    { name: 'unit', from: 'header.unit' },
    { name: 'site', from: 'key.site', type: 'string' },
    { name: 'last.one', from: 'value.all.-1', type: 'int64' },
    { name: 'c', from: 'value.list.c', type: 'double' },
  ];
  const record = sinkRecord(0, '{"all":[1,2],"list":[{"c":21},{}]}', {
    key: Buffer.from('{"site":"lyon"}'),
    mqttTopic: 'plant/7',
    headers: [{ name: 'unit', value: Buffer.from('C') }],
  });
  const shared = {
    day: '2026-01-02',
    at: new Date(TIME_MS),
    device: 7n,
    unit: 'C',
    site: 'lyon',
    'last.one': 2n,
  };
  expect(await encode({ columns, rows_from: 'value.list' }, record, sinkRecord(1, null))).toEqual([
    { ...shared, c: 21 },
    { ...shared, c: null },
  ]);
  const rows = await encode({ rows_from: 'value' }, sinkRecord(0, '[9007199254740993, "a", null]'));
  expect(rows.map(({ value }) => value)).toEqual(['9007199254740993', '"a"', 'null']);
});

it.each([
  ['{}', 'no array at rows_from'],
  ['broken', 'is not JSON'],
  [`{"list":${'['.repeat(5000)}${']'.repeat(5000)}}`, 'too many JSON values or levels'],
  [`{"text":"${'x'.repeat(100_000)}","list":[${Array(1000).fill(0)}]}`, 'exceed 16 MiB'],
])('adds no row of a batch with bad record %#', (value, message) => {
  const columns = [{ name: 'text', from: 'value.text', type: 'string' }];
  const { files, add } = filesFor({ columns, rows_from: 'value.list' });
  expect(() => add([sinkRecord(0, '{"list":[1]}'), sinkRecord(1, value)])).toThrow(message);
  expect(files.finish()).toEqual([]);
});

it('is full when records scatter over many days', () => {
  const { files, add } = filesFor({});
  const scattered = (start, count) =>
    Array.from({ length: count }, (_, at) =>
      sinkRecord(at, '1', { timestampMs: TIME_MS - (start + at) * DAY_MS }),
    );
  expect(() => add(scattered(0, 1000))).toThrow(expect.objectContaining({ offset: undefined }));
  add(scattered(0, 300));
  expect(files.isFull).toBe(false);
  add(scattered(300, 300));
  expect(files.isFull).toBe(true);
});

it.each([
  ['double', [0, -0, 1.5, null], { min_value: -0, max_value: 1.5 }],
  ['double', [1, Number.NaN], { min_value: undefined, max_value: undefined }],
  ['int64', [7n, null, -(2n ** 63n)], { min_value: -(2n ** 63n), max_value: 7n }],
  ['boolean', [true, true, null, false], { min_value: false, max_value: true }],
  ['string', ['😀', '\uffff', null, 'a'], { min_value: 'a', max_value: '😀' }],
  ['string', ['same'], { min_value: 'same', max_value: 'same' }],
  ['string', [null], { min_value: undefined, null_count: 300n }],
])('keeps the repeated values of a %s column, and bounds them %#', async (type, values, statistics) => {
  const { files, add } = filesFor({ columns: [{ name: 'v', from: 'value', type }] });
  const expected = Array.from({ length: 300 }, (_, at) => values[at % values.length]);
  const records = expected.map((value, offset) =>
    sinkRecord(offset, value === null ? null : Object.is(value, -0) ? '-0' : String(value)),
  );
  for (let start = 0; start < records.length; start += 7) add(records.slice(start, start + 7));
  const [{ bytes }] = files.finish();
  expect((await parquetRows(bytes)).map(({ v }) => v)).toEqual(expected);
  expect(parquetMetadata(bytes.buffer).row_groups[0].columns[0].meta_data.statistics).toMatchObject(
    statistics,
  );
});

it('keeps the rows of several row groups in order', async () => {
  const { files, add } = filesFor({});
  const values = Array.from({ length: 60 }, (_, at) => `"${String(at).repeat(50_000)}"`);
  const offsetOf = (at) => 2 ** 31 - 30 + at;
  for (const [at, value] of values.entries()) add([sinkRecord(offsetOf(at), value)]);
  const [{ bytes }] = files.finish();
  expect(parquetMetadata(bytes.buffer).row_groups.length).toBeGreaterThan(1);
  expect((await parquetRows(bytes)).map(({ offset, value }) => [Number(offset), value])).toEqual(
    values.map((value, at) => [offsetOf(at), value]),
  );
});

it('packs headers that neighbouring records share, in whole or by name', () => {
  const header = (name, value) => ({ name, value: value && Buffer.from(value) });
  const shared = header('unit', 'C');
  const lists = [
    [shared, header('é', '1')],
    [shared, header('é', null)],
    [],
    [header('', 'x'), shared],
    [shared],
  ];
  const records = lists.map((headers, offset) =>
    sinkRecord(offset, '1', {
      headers,
      attributes: lists.at(-offset),
      mqttTopic: offset % 2 ? '😀/a' : undefined,
    }),
  );
  expect([...unpack(pack(records))]).toMatchObject(records);
});
