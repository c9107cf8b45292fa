// The PostgreSQL writer against a real server. sink-faults.ts runs it inside a hub.
import { deepEqual, equal, match, rejects } from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { mock } from 'node:test';
import pg from 'pg';
import type { SinkRecord } from '../../src/features/sinks/writer.ts';
import { closedAddress } from '../helpers/ports.ts';
import {
  neverAborted,
  SOURCE,
  sinkRecord,
  TIME_MS,
  testTarget,
  withWriter,
  write,
  writeOnce,
} from '../helpers/sink-writer.ts';
import {
  COMPACT_SPELLINGS,
  LOCAL_SPELLINGS,
  LOCAL_ZONE,
  REFUSED_SPELLINGS,
  ZONED_SPELLINGS,
} from '../helpers/time-spellings.ts';
import { until } from '../helpers/wait.ts';
import type { InteropCase } from './case.ts';
import { columnsOf, postgresCase } from './postgres-case.ts';
import { POSTGRES_PASSWORD } from './postgres-server.ts';

const TIME = '2026-01-02 03:04:05.678+00';
const SQL_TEXT = `'); DROP TABLE readings; -- "\\`;

const hex = (bytes: string | Buffer): string => `\\x${Buffer.from(bytes).toString('hex')}`;
const nested = (depth: number): string => '['.repeat(depth) + ']'.repeat(depth);

const defaultTable = postgresCase(
  'creates its table and stores any bytes unchanged',
  async (server, keys) => {
    const json = [
      '{"id": 12345678901234567890123, "pi": 3.14159265358979323846264338327950288}',
      '21.50',
      'null',
      JSON.stringify(SQL_TEXT),
      '"\\\\u0000 1e99999 [[["',
      nested(1000),
    ];
    const notJson = [
      '{"a":"\\u0000"}',
      '{"a":"\0"}',
      '"\\ud83d"',
      '"\\ude00"',
      '1e200000',
      `0.${'1'.repeat(20_000)}`,
      nested(100_000),
      Buffer.from([0x22, 0xff, 0x22]),
      '\ufeff{}',
      '',
      SQL_TEXT,
    ];
    const values = [...json, '"\\ud83d\\ude00"', '1E+3', ...notJson, null];
    const records = values.map((value, offset) => sinkRecord(offset, value));
    await writeOnce(keys, records);
    deepEqual(await server.query('SELECT value, value_bytes FROM readings ORDER BY "offset"'), [
      ...[...json, '"😀"', '1000'].map((value) => [value, null]),
      ...notJson.map((value) => [null, hex(value)]),
      [null, null],
    ]);
    await writeOnce(
      { ...keys, table: 'plain' },
      ['ON', '"ON"', Buffer.from([0xff]), null].map((value, offset) => sinkRecord(offset, value)),
    );
    deepEqual(await server.query('SELECT value_text FROM plain ORDER BY "offset"'), [
      ['ON'],
      [null],
      [null],
      [null],
    ]);
    for (const change of [
      'DROP value_text',
      'ADD value_text text GENERATED ALWAYS AS (value::text) STORED',
    ]) {
      await server.query(`TRUNCATE plain; ALTER TABLE plain ${change}`);
      await writeOnce({ ...keys, table: 'plain' }, [sinkRecord(0, 'ON')]);
      deepEqual(await server.query('SELECT value_bytes FROM plain'), [[hex('ON')]]);
    }

    const headers = [
      { name: 'unit', value: Buffer.from('°C') },
      { name: 'unit', value: null },
      { name: 'a\0b', value: Buffer.from([0]) },
    ];
    const attributes = [
      { name: 'mqtt.topic', value: Buffer.from('plant/7') },
      { name: 'mqtt.qos', value: Buffer.from('1') },
    ];
    await server.query('CREATE SCHEMA "Plant"');
    await writeOnce({ ...keys, table: `Plant.${SQL_TEXT}` }, [
      sinkRecord(2 ** 40, '1', { key: Buffer.from(SQL_TEXT), mqttTopic: 'plant/7', headers, attributes }),
      sinkRecord(2 ** 40 + 1, '2', { key: Buffer.from([0xff]), timestampMs: -1 }),
      sinkRecord(2 ** 40 + 2, '3', { key: Buffer.from([0]), timestampMs: 2 ** 63 }),
      sinkRecord(2 ** 40 + 3, '4', { timestampMs: 1 }),
      sinkRecord(2 ** 40 + 4, '5', { timestampMs: Date.UTC(9999, 11, 31, 23, 59, 59, 999) }),
    ]);
    const rows = await server.query(
      `SELECT * FROM "Plant"."${SQL_TEXT.replaceAll('"', '""')}" ORDER BY "offset"`,
    );
    const headersJson =
      '[{"name": "unit", "value": "°C"}, {"name": "unit", "value": null}, ' +
      '{"name": "a\ufffdb", "value": "AA==", "encoding": "base64"}, {"name": "mqtt.qos", "value": "1"}]';
    deepEqual(
      rows.map((row) => row.slice(0, -1)),
      [
        ['plant', '0', '1099511627776', TIME, SQL_TEXT, null, 'plant/7', headersJson, '1', null],
        ['plant', '0', '1099511627777', null, null, '\\xff', null, '[]', '2', null],
        ['plant', '0', '1099511627778', null, null, '\\x00', null, '[]', '3', null],
        ['plant', '0', '1099511627779', '1970-01-01 00:00:00.001+00', null, null, null, '[]', '4', null],
        ['plant', '0', '1099511627780', '9999-12-31 23:59:59.999+00', null, null, null, '[]', '5', null],
      ],
    );
    deepEqual(
      await server.query('SELECT sink, topic, partition, next_offset FROM "Plant".polylog_sink_cursors'),
      [['out', 'plant', '0', '1099511627781']],
    );
  },
);

const typedColumns = postgresCase(
  'fills typed columns and rejects only what they cannot hold',
  async (server, keys) => {
    await server.query('CREATE DOMAIN code AS varchar(3)');
    await server.query(`CREATE TABLE readings (
    id bigserial, device integer NOT NULL, total numeric CHECK (total >= 0), count bigint, "on" boolean, unit code,
    at timestamptz, stored timestamp, tags text[], detail jsonb, odd char(2), raw bytea, position bigint UNIQUE)`);
    const columns = columnsOf({
      device: 'level.2',
      total: 'value.meter.total',
      count: 'value.counts.1',
      on: 'value.on',
      unit: 'header.unit',
      at: 'value.at',
      stored: 'time',
      tags: 'value.tags',
      detail: 'value.meter',
      odd: `value."a.b'\\"`,
      raw: 'key',
      position: 'offset',
    });
    const reading = (offset: number, value: string | null, unit = 'kWh', mqttTopic = 'plant/7/meter') =>
      sinkRecord(offset, value, {
        mqttTopic,
        key: Buffer.from([0xff]),
        headers: [{ name: 'unit', value: Buffer.from(unit) }],
      });
    const total = '12345678901234567890.123456789';
    match(await testTarget({ ...keys, columns }), /accepts the sink's columns/);
    await withWriter({ ...keys, columns }, async (writer) => {
      const partition = await writer.open(SOURCE, neverAborted());
      await write(partition, [
        reading(
          0,
          `{"meter":{"total":${total}},"counts":[0,9007199254740993],"on":true,"at":${TIME_MS},"tags":["a","b,c"],"a.b'\\\\":"xy"}`,
        ),
        reading(1, `{"at":${TIME_MS / 1000},"tags":null}`),
        reading(2, '{"at":"2026-01-02T04:04:05.678+01:00"}'),
        reading(3, null),
      ]);
      const row = (id: number, at: string | null) => [
        ...[
          `${id}`,
          '7',
          null,
          null,
          null,
          'kWh',
          at,
          TIME.slice(0, -3),
          null,
          null,
          null,
          '\\xff',
          `${id - 1}`,
        ],
      ];
      deepEqual(await server.query('SELECT * FROM readings ORDER BY id'), [
        [
          ...['1', '7', total, '9007199254740993', 't', 'kWh', TIME, TIME.slice(0, -3)],
          ...['{a,"b,c"}', `{"total": ${total}}`, 'xy', '\\xff', '0'],
        ],
        row(2, TIME),
        row(3, TIME),
        row(4, null),
      ]);

      const rejected = [
        [reading(4, '{"meter":{"total":"many"}}'), /invalid input syntax for type numeric/],
        [reading(4, `{"on":"${'x'.repeat(10_000)}"}`), /^.{300}… \(SQLSTATE 22P02\)$/],
        [reading(4, '{"meter":{"total":-1}}'), /check constraint/],
        [reading(4, '{"tags":1}'), /cannot extract elements/],
        [reading(4, '{}', 'litres'), /too long/],
        [reading(4, '{}', 'kWh', 'plant'), /not-null/],
        [reading(4, '{}', '\0'), /header unit is not UTF-8 text/],
        [reading(4, 'ON'), /value is not JSON/],
        [reading(3, '{}'), /duplicate key/],
      ] as const;
      for (const [record, message] of rejected)
        await rejects(write(partition, [record]), { code: 'rejected', offset: record.offset, message });
      const fraction = reading(5, '{"counts":[0,0.5]}');
      await rejects(write(partition, [reading(4, '{}'), fraction]), { code: 'rejected', offset: undefined });
      deepEqual(await server.query('SELECT count(*), max(next_offset) FROM readings, polylog_sink_cursors'), [
        ['4', '4'],
      ]);

      await server.query('ALTER TABLE readings ALTER count TYPE numeric');
      await write(partition, [fraction]);
      deepEqual(await server.query('SELECT count FROM readings WHERE position = 5'), [['0.5']]);
    });
  },
);

const deviceValues = postgresCase('converts the times and texts that devices send', async (server, keys) => {
  await server.query(
    'CREATE TABLE readings (n serial, at timestamptz, local timestamp, temp integer, code text)',
  );
  const columns = columnsOf({ at: 'value.at', local: 'value.at', temp: 'value.temp', code: 'value.code' });
  const store = async (zone: object, values: readonly string[], select: string) => {
    await server.query('TRUNCATE readings');
    await writeOnce(
      { ...keys, columns, ...zone },
      values.map((value, offset) => sinkRecord(offset, value)),
    );
    return server.query(`SELECT ${select} FROM readings ORDER BY n`);
  };
  const at = (...times: readonly (string | number)[]) => times.map((time) => `{"at":${time}}`);
  const precise = TIME.replace('678', '678901');
  deepEqual(
    await store(
      {},
      at(TIME_MS / 1000, TIME_MS, `${TIME_MS}901`, `${TIME_MS}901234`, `"${TIME_MS}901"`, `${TIME_MS}e6`),
      'at',
    ),
    [[TIME], [TIME], [precise], [precise], [precise], [TIME]],
  );
  const times = at('"2026-01-02 12:00"', '"2026-07-02T12:00"', '"2026-07-02T12:00Z"', TIME_MS);
  deepEqual(await store({ time_zone: 'Europe/Berlin' }, times, 'at, local'), [
    ['2026-01-02 11:00:00+00', '2026-01-02 12:00:00'],
    ['2026-07-02 10:00:00+00', '2026-07-02 12:00:00'],
    ['2026-07-02 12:00:00+00', '2026-07-02 14:00:00'],
    [TIME, '2026-01-02 04:04:05.678'],
  ]);
  const codes = ['2022\\u0000', '\\ud83d°', '\\\\u0000\\ud83d\\ude00\\u0000'];
  deepEqual(
    await store(
      {},
      codes.map((code) => `{"temp":3,"code":"${code}"}`),
      'temp, code',
    ),
    [
      ['3', '2022\ufffd'],
      ['3', '\ufffd°'],
      ['3', '\\u0000😀\ufffd'],
    ],
  );
});

const zoneSpellings = postgresCase(
  'reads the sign of a named offset as ISO 8601 does',
  async (server, keys) => {
    await server.query(
      'CREATE TABLE readings (at timestamptz, local timestamp, ats timestamptz[], locals timestamp[], clock timetz, span tstzrange, note text)',
    );
    const store = async (column: string, value: unknown) => {
      await server.query('TRUNCATE readings');
      const columns = columnsOf({ [column]: 'value.t' });
      await writeOnce({ ...keys, columns }, [sinkRecord(0, JSON.stringify({ t: value }))]);
      return (await server.query(`SELECT ${column}::text FROM readings`))[0]![0];
    };
    const named = ['GMT+02:00', 'GMT+2', 'gmt+02', 'UTC+0200', 'UTC +2', 'UT+2', 'CEST+02:00'];
    // These were always right, and keep their meaning.
    const others = ['+02:00', 'CEST', 'Europe/Berlin', 'Etc/GMT-2', 'EET-2', 'CET-1CEST'];
    const texts = [
      ...[...named, ...others].map((zone) => `2026-07-01 12:00:00 ${zone}`),
      '2026-07-01T12:00:00GMT+02:00',
      '2026-07-01 05:00 UTC-05:00',
      '2026-07-01 3:30 PM GMT+5:30',
      '2026-07-01 12:00 PM +02:00',
      '2026-07-01 10:00 GMT',
      '01-JUL-2026 10:00:00Z',
      'Wed Jul 01 12:00:00 GMT+02:00 2026',
      'Wed Jul 01 2026 12:00:00 GMT+0200 (Central European Summer Time)',
    ];
    for (const text of texts) deepEqual([text, await store('at', text)], [text, '2026-07-01 10:00:00+00']);
    const text = texts[0]!;
    deepEqual(await store('local', text), '2026-07-01 10:00:00');
    deepEqual(await store('ats', [text, null]), '{"2026-07-01 10:00:00+00",NULL}');
    deepEqual(await store('locals', [text]), '{"2026-07-01 10:00:00"}');
    deepEqual(await store('clock', '12:00 GMT+02:00'), '12:00:00+02');
    deepEqual(
      await store('span', `[${text},${text}]`),
      '["2026-07-01 10:00:00+00","2026-07-01 10:00:00+00"]',
    );
    deepEqual(await store('note', text), text);
  },
);

const numberSpellings = postgresCase('reads whole numbers and compact times', async (server, keys) => {
  await server.query(
    'CREATE TABLE readings (n smallint, big bigint, ns integer[], at timestamptz, note text)',
  );
  const store = async (column: string, value: string, from = 'value.t') => {
    await server.query('TRUNCATE readings');
    const record = sinkRecord(0, from === 'value' ? value : `{"t":${value}}`);
    await writeOnce({ ...keys, columns: columnsOf({ [column]: from }) }, [record]);
    return (await server.query(`SELECT ${column}::text FROM readings`))[0]![0];
  };
  for (const value of ['21', '21.0', '"21.00"', '2.10e1']) equal(await store('n', value), '21');
  equal(await store('n', '-21.0', 'value'), '-21');
  equal(await store('n', 'null'), null);
  equal(await store('big', '9007199254740993.0'), '9007199254740993');
  equal(await store('ns', '[1.0,null,2]'), '{1,NULL,2}');
  equal(await store('note', '21.0'), '21.0');
  for (const value of ['21.5', '21.01', '40000.0', '"21.0 C"'])
    await rejects(store('n', value), { code: 'rejected' });
  await rejects(store('ns', '[1.5]'), { code: 'rejected' });

  for (const value of [
    '20260701120000',
    '"20260701120000"',
    '1782907200',
    '1782907200000',
    '1782907200000000',
  ])
    equal(await store('at', value), '2026-07-01 12:00:00+00');
  equal(await store('at', '"20260701120000.25"'), '2026-07-01 12:00:00.25+00');
});

const ambiguousDates = postgresCase('rejects an ambiguous day and month', async (server, keys) => {
  await server.query('CREATE TABLE readings (at timestamptz, day date, days date[], span daterange)');
  const store = async (column: string, value: unknown, url = server.url) => {
    await server.query('TRUNCATE readings');
    const columns = columnsOf({ [column]: 'value.t' });
    await writeOnce({ ...keys, url, columns }, [sinkRecord(0, JSON.stringify({ t: value }))]);
    return (await server.query('SELECT coalesce(at::date, day, days[1]) FROM readings'))[0]![0];
  };
  const ambiguous = [
    '01.07.2026',
    '1.7.26',
    '12.11.2026 10:00',
    'Wed 1. 7. 2026',
    '10:00:00 01.07.2026',
    '01/07/2026',
    '1/7/26 10:00',
    '01-07-2026',
    '01 07 2026',
  ];
  for (const text of ambiguous) {
    const message = new RegExp(`^The date "${text}" has an ambiguous.*DateStyle`);
    await rejects(store('at', text), { code: 'rejected', message, summary: /^\D+$/ });
  }
  await rejects(store('day', '01.07.2026'), { message: /ambiguous/ });
  await rejects(store('days', ['2026-07-01', '01.07.2026']), { message: /ambiguous/ });
  const clear = [
    '2026-07-01',
    '2026/07/01 10:11',
    '2026.7.1',
    '20260701T101112',
    '1 Jul 2026',
    'Jul 1 10:11:12 2026',
  ];
  for (const text of clear) equal(await store('at', text), '2026-07-01');
  equal(await store('days', ['2026-07-01']), '2026-07-01');
  equal(await store('day', '7.07.2026'), '2026-07-07');
  equal(await store('day', '07/13/2026'), '2026-07-13');
  await rejects(store('span', '[2026-01-01,01/07/2026]'), { message: /ambiguous/ });
  equal(await store('day', '01/07/2026', `${server.url}?options=-c%20DateStyle%3DISO,MDY`), '2026-01-07');
  equal(await store('day', '01/07/2026', `${server.url}?options=-c%20DateStyle%3DISO,DMY`), '2026-07-01');
  equal(await store('day', '2026-07-01T23:00:00-05:00'), '2026-07-01');
  equal(await store('day', 'Wed Jul 01 01:00:00 IST 2026'), '2026-07-01');
  for (const number of [20260701, '20260701', 1782907200]) equal(await store('day', number), '2026-07-01');
  equal(await store('at', '01.07.2026', `${server.url}?options=-c%20DateStyle%3DISO,DMY`), '2026-07-01');
  equal(await store('at', '01.07.2026', `${server.url}?options=-c%20DateStyle%3DISO,MDY`), '2026-01-07');
  await server.query("ALTER ROLE CURRENT_USER SET DateStyle = 'ISO, MDY'");
  for (const text of ['01.07.2026', '01/07/2026']) equal(await store('at', text), '2026-01-07');
});

const timeSpellings = postgresCase('reads a time as its writer meant it', async (server, keys) => {
  await server.query('CREATE TABLE readings (n serial, at timestamptz, ats timestamptz[], clock timetz)');
  const storeAll = async (settings: object, record: SinkRecord, select = 'at') => {
    await server.query('TRUNCATE readings');
    await writeOnce({ ...keys, ...settings }, [record]);
    return (await server.query(`SELECT ${select}::text FROM readings ORDER BY n`)).flat();
  };
  const store = async (time: unknown, zone?: string, timestampMs = TIME_MS) => {
    const settings = { columns: columnsOf({ at: 'value.t' }), ...(zone && { time_zone: zone }) };
    return (await storeAll(settings, sinkRecord(0, JSON.stringify({ t: time }), { timestampMs })))[0];
  };
  const meant = '2026-07-01 10:00:00+00';
  for (const text of ZONED_SPELLINGS) deepEqual([text, await store(text, 'America/Chicago')], [text, meant]);
  for (const text of [...LOCAL_SPELLINGS, ...COMPACT_SPELLINGS])
    deepEqual([text, await store(text, LOCAL_ZONE)], [text, meant]);
  for (const text of REFUSED_SPELLINGS) await rejects(store(text), { code: 'rejected' }, text);

  for (const [time, zone, stored] of [
    [20260701, undefined, '2026-07-01 00:00:00+00'],
    [202607011200, undefined, '2026-07-01 12:00:00+00'],
    [0, undefined, '1970-01-01 00:00:00+00'],
    [978307200, undefined, '2001-01-01 00:00:00+00'],
    [978307200000, undefined, '2001-01-01 00:00:00+00'],
    [2026070112, undefined, '2034-03-15 21:15:12+00'],
    ['1985-03-01T00:00:00.000001Z', undefined, '1985-03-01 00:00:00.000001+00'],
    ['9999-12-31T23:59:59.999999Z', undefined, '9999-12-31 23:59:59.999999+00'],
    ['2026-07-01T12:00:00.1234567+02:00', undefined, '2026-07-01 10:00:00.123457+00'],
    ['2026-07-01', 'Asia/Kolkata', '2026-06-30 18:30:00+00'],
    ['infinity', undefined, 'infinity'],
    ['Wed Jul 01 15:30:00 IST 2026', 'Asia/Kolkata', meant],
    ['Wed Jul 01 11:00:00 IST 2026', 'Europe/Dublin', meant],
    ['Wed Jul 01 18:00:00 CST 2026', 'Asia/Shanghai', meant],
    ['Wed Jul 01 04:00:00 CST 2026', 'America/Chicago', meant],
    ['Wed Jul 01 05:00:00 CDT 2026', 'America/New_York', meant],
    ['Wed Jul 01 06:00:00 EDT 2026', undefined, meant],
    ['2026-07-01 05:00:00 CST6CDT', undefined, meant],
  ] as const)
    deepEqual([time, await store(time, zone)], [time, stored]);
  for (const number of [260701100000, 201207011200, 86_400_000])
    await rejects(store(number), {
      code: 'rejected',
      message: /neither a Unix time since 2001 nor a clear date/,
    });
  for (const zone of [undefined, 'Europe/Berlin'])
    await rejects(store('Wed Jul 01 15:30:00 IST 2026', zone), {
      message: /several meanings. Set time_zone/,
      summary: /^\D+$/,
    });
  for (const hour of [6, 7]) {
    const stored = await store('2026-11-01 01:30', 'America/Chicago', Date.UTC(2026, 10, 1, hour, 30, 2));
    equal(stored, `2026-11-01 0${hour}:30:00+00`);
  }

  const local = '2026-07-01 15:30 IST';
  const headers = [{ name: 't', value: Buffer.from(local) }];
  const parts = { key: Buffer.from(`{"t":"${local}"}`), headers, mqttTopic: `plant/${local}` };
  const inIndia = (sources: Record<string, string>) => ({
    columns: columnsOf(sources),
    time_zone: LOCAL_ZONE,
  });
  for (const at of ['value', 'key.t', 'header.t', 'level.2'])
    deepEqual(await storeAll(inIndia({ at }), sinkRecord(0, local, parts)), [meant]);
  deepEqual(await storeAll(inIndia({ clock: 'value' }), sinkRecord(0, '15:30 IST'), 'clock'), [
    '15:30:00+05:30',
  ]);
  const list = sinkRecord(
    0,
    JSON.stringify({ list: [{ t: local, ts: [202607011530, null] }, {}, { t: 0 }] }),
  );
  const rows = { ...inIndia({ at: 'value.list.t', ats: 'value.list.ts' }), rows_from: 'value.list' };
  deepEqual(await storeAll(rows, list), [meant, null, '1970-01-01 00:00:00+00']);
  deepEqual(await storeAll(rows, list, 'ats'), [`{"${meant}",NULL}`, null, null]);
});

const undecoded = postgresCase('names decode for a value with a schema ID', async (server, keys) => {
  await server.query('CREATE TABLE readings (unit text)');
  const settings = { ...keys, columns: columnsOf({ unit: 'value.unit' }) };
  const id = Buffer.from([0, 0, 0, 0, 1]);
  const stamp = [{ name: '__value_schema_id', value: id }];
  for (const record of [
    sinkRecord(0, `${id}\x02C`),
    sinkRecord(0, '\x02C', { headers: stamp }),
    sinkRecord(0, '\x0a\x01C', { attributes: stamp }),
  ])
    await rejects(writeOnce(settings, [record]), { message: /set decode = true/, summary: /decode = true/ });
  await rejects(writeOnce(settings, [sinkRecord(0, 'ON')]), { message: /can hold\.$/ });
  await writeOnce(settings, [sinkRecord(0, '{"unit":"C"}', { attributes: stamp })]);
  deepEqual(await server.query('SELECT unit FROM readings'), [['C']]);
});

const upserts = postgresCase(
  'upserts and deletes as if each record were applied alone',
  async (server, keys) => {
    await server.query(
      'CREATE TABLE readings (id integer PRIMARY KEY, n integer NOT NULL, is_old boolean DEFAULT false)',
    );
    const settings = { ...keys, columns: columnsOf({ id: 'key', n: 'value.n' }), upsert: ['id'] };
    const change = (offset: number, key: string | null, n: number | null) =>
      sinkRecord(offset, n === null ? null : `{"n":${n}}`, { key: key === null ? null : Buffer.from(key) });
    const table = () => server.query('SELECT * FROM readings ORDER BY id');
    await withWriter(settings, async (writer) => {
      const partition = await writer.open(SOURCE, neverAborted());
      const model = new Map<number, [n: number, isOld: boolean]>();
      let seed = 1;
      const random = (bound: number): number => {
        seed = (seed * 48_271) % 0x7fff_ffff;
        return seed % bound;
      };
      let offset = 0;
      for (let round = 0; round < 20; round++) {
        const records = Array.from({ length: 1 + random(15) }, () => {
          const [id, n] = [random(6), random(3) === 0 ? null : offset];
          if (n === null) model.delete(id);
          else model.set(id, [n, model.get(id)?.[1] ?? false]);
          // Keys that differ as text are equal as integers.
          return change(offset++, `${'0'.repeat(random(2))}${id}`, n);
        });
        await write(partition, records);
        const expected = [...model].sort().map(([id, [n, isOld]]) => [`${id}`, `${n}`, isOld ? 't' : 'f']);
        deepEqual(await table(), expected);
        await server.query('UPDATE readings SET is_old = true');
        for (const row of model.values()) row[1] = true;
      }
      for (const n of [1, null])
        await rejects(write(partition, [change(offset, null, n)]), {
          code: 'rejected',
          message: /upsert column is NULL/,
        });
      deepEqual(await write(partition, [change(offset++, '9', null)]), { isEmpty: true });

      await write(partition, [change(offset++, '1', 1)]);
      const before = await table();
      await writer.open(SOURCE, neverAborted());
      await rejects(write(partition, [change(offset, '1', null), change(offset + 1, '7', 7)]), {
        code: 'fenced',
      });
      deepEqual(await table(), before);
    });
    const unindexed = { ...settings, upsert: ['n'] };
    await rejects(testTarget(unindexed), { code: 'outage', message: /no unique or exclusion constraint/ });
    await rejects(writeOnce(unindexed, [change(0, '1', 1)]), { code: 'outage' });

    const latest = [change(0, 'a', 1), change(1, 'b', 2), change(2, 'a', 3), change(3, 'b', null)];
    await writeOnce({ ...keys, table: 'latest', upsert: ['key'] }, latest);
    deepEqual(await server.query('SELECT key, value FROM latest'), [['a', '{"n": 3}']]);
  },
);

const keyed = (offset: number, key: string, value: string | null) =>
  sinkRecord(offset, value, { key: Buffer.from(key) });

const supersededRows = postgresCase(
  'does not count a row that its own batch deletes as accepted',
  async (server, keys) => {
    await server.query('CREATE TABLE readings (id text PRIMARY KEY, n integer NOT NULL)');
    const settings = { ...keys, columns: columnsOf({ id: 'key', n: 'value.n' }), upsert: ['id'] };
    deepEqual(await writeOnce(settings, [keyed(0, 'a', '{}'), keyed(1, 'a', null)]), { isEmpty: true });
    deepEqual(await writeOnce(settings, [keyed(2, 'a', null), keyed(3, 'a', '{"n":1}')]), { isEmpty: false });
  },
);

const brokenLink = postgresCase('holds no row lock while a batch is in transit', async (server, keys) => {
  const settings = { ...keys, upsert: ['key'], timeout: '5s' };
  const url = new URL(server.url);
  const [host, port] = [url.hostname, Number(url.port)];
  const sockets: Socket[] = [];
  // Stops forwarding in the middle of the large batch, and leaves the server's connection open.
  const link = createServer((client) => {
    const upstream = connect(port, host);
    for (const socket of [client, upstream]) sockets.push(socket.on('error', () => {}));
    upstream.pipe(client);
    client.on('data', (chunk) => client.bytesRead < 200_000 && upstream.write(chunk));
  });
  await once(link.listen(0, '127.0.0.1'), 'listening');
  url.port = String((link.address() as AddressInfo).port);
  try {
    await withWriter({ ...settings, url: url.href }, async (writer) => {
      const partition = await writer.open(SOURCE, neverAborted());
      await write(partition, [keyed(0, 'a', '1')]);
      const timeout = new AbortController();
      const batch = [keyed(1, 'a', null), keyed(2, 'b', 'x'.repeat(1_000_000))];
      const abandoned = rejects(write(partition, batch, timeout.signal), { code: 'outage' });
      const waiting = `SELECT count(*) FROM pg_stat_activity
        WHERE query LIKE 'WITH moved%' AND state = 'active' AND wait_event = 'ClientRead'`;
      await until('the server waits for the rest', async () =>
        deepEqual(await server.query(waiting), [['1']]),
      );
      timeout.abort();
      await abandoned;
      await writeOnce(settings, batch);
    });
    deepEqual(await server.query('SELECT key FROM readings'), [['b']]);
  } finally {
    for (const socket of sockets) socket.destroy();
    link.close();
  }
});

const deferredConstraints = postgresCase(
  'checks deferred constraints at the end of a trial',
  async (server, keys) => {
    await server.query(`CREATE TABLE readings (n integer PRIMARY KEY);
      CREATE TABLE audit (n integer REFERENCES readings DEFERRABLE INITIALLY DEFERRED);
      CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN INSERT INTO audit VALUES (abs(NEW.n)); RETURN NEW; END';
      CREATE TRIGGER audit BEFORE INSERT ON readings FOR EACH ROW EXECUTE FUNCTION audit()`);
    await withWriter({ ...keys, columns: columnsOf({ n: 'value' }) }, async (writer) => {
      const partition = await writer.open(SOURCE, neverAborted());
      const rehearse = (value: string) =>
        partition.rehearse!({ records: [sinkRecord(0, value)], nextOffset: 1 }, neverAborted());
      deepEqual(await rehearse('1'), { isEmpty: false });
      await rejects(rehearse('-1'), { code: 'rejected', message: /foreign key/ });
    });
  },
);

const arrays = postgresCase('stores one row for each element of an array', async (server, keys) => {
  const records = (...values: (string | null)[]) => values.map((value, offset) => sinkRecord(offset, value));
  await writeOnce({ ...keys, rows_from: 'value' }, records('[{"a":1},2]', '[]', null, '["x"]'));
  deepEqual(await server.query('SELECT "offset", value FROM readings'), [
    ['0', '{"a": 1}'],
    ['0', '2'],
    ['3', '"x"'],
  ]);

  await server.query('CREATE TABLE metrics (device text, name text, n integer, PRIMARY KEY (device, name))');
  const columns = columnsOf({ device: 'value.device', name: 'value.data.list.name', n: 'value.data.list.n' });
  const settings = { ...keys, table: 'metrics', columns, rows_from: 'value.data.list' };
  const message = (...list: object[]) => JSON.stringify({ device: 'd', data: { list } });
  await writeOnce(settings, records(message({ name: 'a', n: 1 }, { name: 'b', n: 2 })));
  await writeOnce(
    { ...settings, upsert: ['device', 'name'] },
    records(message({ name: 'a', n: 3 }, { name: 'a', n: 4 })),
  );
  deepEqual(await server.query('SELECT * FROM metrics ORDER BY name'), [
    ['d', 'a', '4'],
    ['d', 'b', '2'],
  ]);
  deepEqual(await writeOnce(settings, records(message())), { isEmpty: true });
  for (const value of ['{}', '{"data":{"list":{}}}'])
    await rejects(writeOnce(settings, records(value)), {
      code: 'rejected',
      message: /no array at rows_from/,
    });
});

const misconfiguration = postgresCase(
  'treats a wrong password, address or table as an outage',
  async (server, keys) => {
    for (const sql of [
      'CREATE TABLE required (n integer, owner text NOT NULL)',
      'CREATE TABLE mistyped (n uuid)',
      'CREATE TABLE private (n integer)',
      'CREATE TABLE monthly (n integer) PARTITION BY RANGE (n)',
      'CREATE TABLE triggered (LIKE required)',
      'CREATE TRIGGER t BEFORE UPDATE ON triggered FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()',
      "CREATE ROLE guest LOGIN PASSWORD 'guest-password'",
      'REVOKE CREATE ON SCHEMA public FROM PUBLIC',
    ])
      await server.query(sql);
    match(await testTarget(keys), /^Connected to PostgreSQL [\d.]+\. Table readings will be created\.$/);
    deepEqual(await server.query("SELECT to_regclass('readings'), to_regclass('polylog_sink_cursors')"), [
      [null, null],
    ]);

    const columns = columnsOf({ n: 'value' });
    const guest = { user: 'guest', password: 'guest-password' };
    const records = [sinkRecord(0, '1')];
    const wrong: readonly (readonly [object, RegExp])[] = [
      [{ password: 'wrong' }, /password authentication failed/],
      [{ password: undefined }, /requires a password/],
      [{ url: `postgres://hub@${await closedAddress()}/postgres` }, /ECONNREFUSED/],
      [{ url: `${server.url}2` }, /database "postgres2" does not exist/],
      [{ url: `${server.url}?sslmode=require` }, /not trusted.*tls\.ca/],
      [{ tls: { ca: server.caFile, server_name: 'other' } }, /does not match/],
      [{ table: 'nowhere.readings' }, /schema "nowhere" does not exist/],
      [{ columns }, /"readings" does not exist/],
      [{ table: 'required' }, /has no column "topic"/],
      [{ table: 'required', columns }, /"owner" of "required" is NOT NULL/],
      [{ table: 'mistyped', columns: columnsOf({ n: 'time' }) }, /cannot cast/],
      [guest, /permission denied|lacks CREATE/],
      [{ ...guest, table: 'private', columns }, /permission denied/],
    ];
    for (const [overrides, message] of wrong) {
      await rejects(testTarget({ ...keys, ...overrides }), { code: 'outage', message });
      await rejects(writeOnce({ ...keys, ...overrides }, records), { code: 'outage', message });
    }
    for (const [table, code, message] of [
      ['monthly', 'outage', /no partition/],
      ['triggered', 'rejected', /"owner"/],
    ] as const)
      await rejects(writeOnce({ ...keys, table, columns }, records), { code, message });
    deepEqual(await server.query('SELECT next_offset FROM polylog_sink_cursors'), [[null]]);

    await server.query(
      'GRANT INSERT ON private TO guest; GRANT SELECT, INSERT, UPDATE ON polylog_sink_cursors TO guest',
    );
    const granted = { ...keys, ...guest, table: 'private', columns, tls: { ca: server.caFile } };
    match(await testTarget(granted), /accepts/);
    await writeOnce(granted, records);
    deepEqual(await server.query('SELECT n FROM private'), [['1']]);
  },
);

const fencing = postgresCase('fences a second writer, even during a write', (server, keys) =>
  withWriter(keys, (first) =>
    withWriter(keys, async (second) => {
      const others = [1, 2, 3, 4].map((partition) => ({ ...SOURCE, partition }));
      await Promise.all(
        others.flatMap((source) => [first, second].map((writer) => writer.open(source, neverAborted()))),
      );
      const stale = await first.open(SOURCE, neverAborted());
      equal(stale.cursor?.offset, undefined);
      await write(stale, [sinkRecord(0, '0')]);
      const current = await second.open(SOURCE, neverAborted());
      equal(current.cursor?.offset, 1);
      await rejects(write(stale, [sinkRecord(1, '1')]), { code: 'fenced' });
      await rejects(stale.cursor!.store(9, neverAborted()), { code: 'fenced' });

      // The trigger holds a write inside the server, where it can still commit after its client has given up.
      await server.query(`CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN PERFORM pg_advisory_xact_lock(7); RETURN NEW; END';
        CREATE TRIGGER hold BEFORE INSERT ON readings FOR EACH ROW EXECUTE FUNCTION hold()`);
      const holder = await server.connect();
      await holder.query('SELECT pg_advisory_lock(7)');
      const awaitBlocked = (count: number) =>
        until(`${count} statements wait for a lock`, async () =>
          deepEqual(await server.query('SELECT count(*) FROM pg_locks WHERE NOT granted'), [[`${count}`]]),
        );
      const timeout = new AbortController();
      const abandoned = rejects(write(current, [sinkRecord(1, '1')], timeout.signal), { code: 'outage' });
      await awaitBlocked(1);
      timeout.abort();
      await abandoned;
      const reopening = first.open(SOURCE, neverAborted());
      await awaitBlocked(2);
      await holder.end();
      const reopened = await reopening;
      equal(reopened.cursor?.offset, 2);

      // A failover to a standby that lacks the last commit.
      await server.query(
        'DELETE FROM readings WHERE "offset" = 1; UPDATE polylog_sink_cursors SET next_offset = 1',
      );
      await rejects(write(reopened, [sinkRecord(2, '2')]), { code: 'fenced' });
      deepEqual(await server.query('SELECT "offset" FROM readings'), [['0']]);
      equal(
        (await first.open({ ...SOURCE, topicId: 'recreated' }, neverAborted())).cursor?.offset,
        undefined,
      );
    }),
  ),
);

const cursorDetails = postgresCase("builds its cursor's second row only when it changes", (server, keys) =>
  withWriter(keys, async (writer) => {
    const partition = await writer.open(SOURCE, neverAborted());
    const store = (offset: number) => partition.cursor!.store(offset, neverAborted());
    const rowVersion = () => server.query(`SELECT xmin FROM polylog_sink_cursors WHERE topic <> 'plant'`);
    const offsets = Array.from({ length: 1000 }, (_, offset) => offset);
    for (const offset of offsets) partition.giveUp!(offset);
    await store(1000);
    const version = await rowVersion();
    const stringify = mock.method(JSON, 'stringify');
    try {
      for (let offset = 1000; offset < 1020; offset += 2) {
        await write(partition, [sinkRecord(offset, '1')]);
        await store(offset + 2);
      }
    } finally {
      stringify.mock.restore();
    }
    equal(stringify.mock.calls.filter(({ result }) => result?.includes('"rejected"')).length, 0);
    deepEqual(await rowVersion(), version);

    const records = [sinkRecord(3, '1'), sinkRecord(700, '1')];
    await partition.write({ records, nextOffset: 1020, isResent: true }, neverAborted());
    await store(500);
    await store(800);
    const { cursor } = await writer.open(SOURCE, neverAborted());
    deepEqual([cursor!.offset, cursor!.rejected!.offsets, cursor!.resent], [800, offsets.slice(0, 500), [3]]);
  }),
);

const sqlAscii = postgresCase(
  'writes JSON with Unicode escapes to a SQL_ASCII database',
  async (server, keys) => {
    await server.query("CREATE DATABASE legacy TEMPLATE template0 ENCODING 'SQL_ASCII' LOCALE 'C'");
    const url = new URL('/legacy', server.url);
    const legacy = { ...keys, url: url.href };
    url.password = POSTGRES_PASSWORD;
    const client = new pg.Client({ connectionString: url.href });
    await client.connect();
    try {
      const select = async (text: string) => (await client.query({ text, rowMode: 'array' })).rows;
      const json = String.raw`{"unit":"\u00b0C \uD83D\uDE00 \\u00b0 \u0022 é"}`;
      const notJson = String.raw`21\u00b0`;
      await writeOnce(legacy, [sinkRecord(0, json), sinkRecord(1, notJson)]);
      deepEqual(await select('SELECT value, value_text FROM readings ORDER BY "offset"'), [
        [JSON.parse(json), null],
        [null, notJson],
      ]);
      await client.query('CREATE TABLE typed (unit text, raw text)');
      const columns = columnsOf({ unit: 'value.unit', raw: 'value' });
      await writeOnce({ ...legacy, table: 'typed', columns }, [
        sinkRecord(0, json),
        sinkRecord(1, '{"unit":"\\u0000"}'),
      ]);
      deepEqual(await select('SELECT * FROM typed'), [
        [JSON.parse(json).unit, json],
        ['\ufffd', '{"unit":"\\u0000"}'],
      ]);
    } finally {
      await client.end();
    }
  },
);

export const postgresWriterCases: readonly InteropCase[] = [
  defaultTable,
  sqlAscii,
  typedColumns,
  deviceValues,
  zoneSpellings,
  numberSpellings,
  ambiguousDates,
  timeSpellings,
  undecoded,
  upserts,
  supersededRows,
  brokenLink,
  deferredConstraints,
  arrays,
  misconfiguration,
  fencing,
  cursorDetails,
];
