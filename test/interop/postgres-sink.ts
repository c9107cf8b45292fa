// The PostgreSQL sink inside a hub: which records it gives up, `sinks test`, decoding, and a chain of two hubs.
import { deepEqual, doesNotMatch, equal, match } from 'node:assert/strict';
import { stringify } from 'smol-toml';
import { writeSchemaId } from '../../src/features/schemas/formats/wire.ts';
import { startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { mqttJsOn } from '../helpers/mqtt-clients.ts';
import { addressOf } from '../helpers/ports.ts';
import { avro, registryAt } from '../helpers/schema-registry.ts';
import { neverAborted, SOURCE, sinkRecord, withWriter, writeOnce } from '../helpers/sink-writer.ts';
import { compressed, INT32, sparkplug } from '../helpers/sparkplug.ts';
import { until } from '../helpers/wait.ts';
import type { InteropCase } from './case.ts';
import { columnsOf, postgresCase } from './postgres-case.ts';
import { SinkHub, withSinkHub } from './sink-hub.ts';

const json = (...values: readonly object[]) => values.map((value) => ({ value: JSON.stringify(value) }));
const sinkOf = (keys: object, name: string, settings: object = {}) => ({
  ...keys,
  name,
  topics: [name],
  table: name,
  retry_delay_max: '200ms',
  ...settings,
});

const wrongSettings = postgresCase('waits while a wrong setting fails every record', async (server, keys) => {
  await server.query('CREATE TABLE misspelt (temp numeric NOT NULL); CREATE TABLE mistyped (temp integer)');
  const misspelt = sinkOf(keys, 'misspelt', { columns: columnsOf({ temp: 'value.tmep' }) });
  const mistyped = sinkOf(keys, 'mistyped', {
    columns: columnsOf({ temp: 'value.temp' }),
    dead_letter_topic: 'dead',
  });
  const log = await withSinkHub({ sink: [misspelt, mistyped] }, async (hub) => {
    const backlog = json(...Array.from({ length: 20 }, (_none, index) => ({ temp: index + 0.515_151 })));
    for (const [name, cause] of [
      ['misspelt', /23502, column "temp"/],
      ['mistyped', /22P02/],
    ] as const) {
      await hub.produce(name, backlog);
      await hub.untilView({ state: 'retrying', held: 20, lag: 20, skipped: 0, deadLettered: 0 }, name);
      match((await hub.view(name)).error!, cause);
      const { code, output } = await hub.command(`sinks test ${name}`);
      equal(code, 1);
      match(output, /accepts no row of the 5 newest records/);
    }
    match(await (await fetch(`${hub.process.adminUrl}/api/v1/problems`)).text(), /sink-down.*misspelt/);
    await server.query('ALTER TABLE mistyped ALTER temp TYPE numeric');
    await hub.reload({ sink: [{ ...misspelt, columns: mistyped.columns }, mistyped] });
    for (const name of ['misspelt', 'mistyped']) {
      await hub.untilView({ state: 'running', written: 20, skipped: 0, deadLettered: 0 }, name);
      deepEqual(await server.query(`SELECT count(*), count(DISTINCT temp) FROM ${name}`), [['20', '20']]);
    }
  });
  match(log, /sink-failed/);
  doesNotMatch(log, /\.515151/);
});

const badRecords = postgresCase(
  'rejects a record that fails alone, whatever its SQLSTATE',
  async (server, keys) => {
    await server.query(`CREATE EXTENSION ltree;
    CREATE TABLE plant (n integer UNIQUE DEFERRABLE INITIALLY DEFERRED, path ltree, code text);
    CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
      IF NEW.code IS NOT NULL THEN RAISE 'no: %', NEW.path USING ERRCODE = NEW.code; END IF; RETURN NEW; END $$;
    CREATE TRIGGER refuse BEFORE INSERT ON plant FOR EACH ROW EXECUTE FUNCTION refuse()`);
    const columns = columnsOf({ n: 'value.n', path: 'value.path', code: 'value.code' });
    const sink = sinkOf(keys, 'plant', { name: 'out', columns, dead_letter_topic: 'dead' });
    const log = await withSinkHub({ sink: [sink] }, async (hub) => {
      const raising = ['U0001', '55P03', '40001'].map((code) => ({ code, path: 'private_value' }));
      await hub.produce('plant', json({ path: 'a b' }, { n: 1 }, ...raising, { n: 1 }, { n: 2 }, { n: 3 }));
      await hub.untilView({ state: 'running', written: 3, deadLettered: 5, lag: 0, failures: 0 });
      deepEqual(await server.query('SELECT n FROM plant'), [['1'], ['2'], ['3']]);

      await hub.produce('plant', json({ path: 'c d' }));
      await hub.untilView({ state: 'retrying', held: 1, deadLettered: 5 });
      match((await hub.command('sinks release out')).output, /plant +0 +8 +1/);
      await hub.untilView({ state: 'running', held: 0, deadLettered: 6, lag: 0 });
    });
    match(log, /SQLSTATE U0001.*sink-record-rejected/);
    doesNotMatch(log, /private_value/);
  },
);

const missingPartition = postgresCase('waits for a missing table partition', async (server, keys) => {
  await server.query(`CREATE TABLE plant (month integer CHECK (month > 0)) PARTITION BY RANGE (month);
    CREATE TABLE past PARTITION OF plant FOR VALUES FROM (MINVALUE) TO (7)`);
  const sink = sinkOf(keys, 'plant', { name: 'out', columns: columnsOf({ month: 'value.month' }) });
  await withSinkHub({ sink: [sink] }, async (hub) => {
    await hub.produce('plant', json(...[7, 7, 6, 0, 7].map((month) => ({ month }))));
    await until('the sink has retried', async () => equal((await hub.view()).failures > 2, true));
    await hub.untilView({ state: 'retrying', lag: 5, held: 0, skipped: 0 });
    match((await hub.view()).error!, /no partition.*Create the missing partition/);
    await server.query('CREATE TABLE july PARTITION OF plant FOR VALUES FROM (7) TO (8)');
    await hub.untilView({ state: 'running', lag: 0, written: 4, skipped: 1 });
    deepEqual(await server.query('SELECT month FROM plant ORDER BY 1'), [['6'], ['7'], ['7'], ['7']]);
    await server.query('ALTER TABLE plant DROP CONSTRAINT plant_month_check');
    match((await hub.command('sinks given-up out')).output, /plant +0 +3 +.*23514/);
    await hub.command('sinks redrive out');
    await hub.untilView({ state: 'running', lag: 0, written: 5, givenUp: 0 });
    deepEqual(await server.query('SELECT count(*), min(month) FROM plant'), [['5', '0']]);
  });
});

const givenUp = postgresCase(
  'sends 21.5 again after a kill and a change of its column',
  async (server, keys) => {
    await server.query(`CREATE TABLE history (id integer, temp integer);
    CREATE TABLE lettered (LIKE history);
    CREATE TABLE latest (id integer PRIMARY KEY, temp integer)`);
    const shared = { topics: ['plant'], columns: columnsOf({ id: 'value.id', temp: 'value.temp' }) };
    const sinks = [
      sinkOf(keys, 'history', shared),
      sinkOf(keys, 'latest', { ...shared, upsert: ['id'] }),
      sinkOf(keys, 'lettered', { ...shared, dead_letter_topic: 'dead' }),
    ];
    const { path, remove } = temporaryDirectory();
    const start = async () => new SinkHub(await startHubProcess(path, stringify({ sink: sinks })), path);
    let hub = await start();
    try {
      const readings = [
        [1, 20],
        [1, 21.5],
        [2, 22.5],
        [1, 23],
      ];
      await hub.produce('plant', json(...readings.map(([id, temp]) => ({ id, temp }))));
      for (const { name } of sinks) await hub.untilView({ lag: 0 }, name);
      await hub.process.kill();
      hub = await start();
      await hub.untilView({ state: 'running', givenUp: 2, skipped: 2, lag: 0 }, 'history');
      match((await hub.command('status')).output, /"history" has not delivered some records: 2 rejected/);
      for (const { name } of sinks) {
        await server.query(`ALTER TABLE ${name} ALTER temp TYPE numeric`);
        await hub.command(`sinks redrive ${name}`);
        await hub.untilView({ state: 'running', givenUp: 0, lag: 0 }, name);
      }
      doesNotMatch((await hub.command('status')).output, /has not delivered/);
      for (const table of ['history', 'lettered'])
        deepEqual((await server.query(`SELECT temp FROM ${table} ORDER BY 1`)).flat(), [
          '20',
          '21.5',
          '22.5',
          '23',
        ]);
      deepEqual((await server.query('SELECT temp FROM latest ORDER BY id')).flat(), ['23', '22.5']);
    } finally {
      await hub.process.kill();
      remove();
    }
  },
);

const keyTopics = postgresCase('stores the MQTT topic that a Kafka key selects', async (server, keys) => {
  const directory = temporaryDirectory();
  const run = async (config: object, use: (hub: SinkHub) => Promise<void>) => {
    const hub = await startHubProcess(directory.path, stringify(config));
    await use(new SinkHub(hub, directory.path)).finally(() => hub.stop());
  };
  try {
    const records = [{ key: 'plant/9/temp', value: '1' }, { key: 'other', value: '2' }, { value: '3' }];
    await run({}, (hub) => hub.produce('plant', records));
    // The sink starts on this backlog before the MQTT listener opens.
    await run({ sink: [sinkOf(keys, 'plant')] }, (hub) => hub.untilView({ written: 3 }, 'plant'));
  } finally {
    directory.remove();
  }
  deepEqual(await server.query('SELECT mqtt_topic FROM plant ORDER BY value'), [
    ['plant/9/temp'],
    [null],
    [null],
  ]);
});

const clearedState = postgresCase(
  'deletes an upsert row for an empty retained message',
  async (server, keys) => {
    await server.query('CREATE TABLE latest (device integer PRIMARY KEY, celsius numeric)');
    const columns = columnsOf({ device: 'level.2', celsius: 'value.celsius' });
    const sinks = [
      sinkOf(keys, 'latest', { topics: ['plant'], columns, upsert: ['device'] }),
      sinkOf(keys, 'plant'),
    ];
    await withSinkHub({ sink: sinks }, async (hub) => {
      const device = await mqttJsOn(hub.process.mqttPort, 5);
      const publish = (id: number, payload: string, retain: boolean) =>
        device.publishAsync(`plant/${id}/temp`, payload, { qos: 1, retain });
      for (const id of [7, 8]) await publish(id, '{"celsius":1}', true);
      await hub.untilView({ written: 2 }, 'latest');
      await publish(8, '', true);
      await hub.untilView({ written: 3 }, 'latest');
      await publish(7, '', false);
      await device.endAsync();
      await hub.untilView({ held: 1 }, 'latest');
      deepEqual(await server.query('SELECT device FROM latest'), [['7']]);
      await hub.untilView({ written: 4 }, 'plant');
      deepEqual(await server.query("SELECT count(*) FROM plant WHERE value_text = ''"), [['2']]);
    });
  },
);

const rehearsal = postgresCase(
  'shows the rows of the newest records, and rolls them back',
  async (server, keys) => {
    await server.query('CREATE TABLE typed (n integer PRIMARY KEY, unit text)');
    const columns = columnsOf({ n: 'value.n', unit: 'value.uint' });
    await withSinkHub({}, async (hub) => {
      await hub.produce('plant', json(...[1, 2, 3, 4, 5, 'six', 7].map((n) => ({ n, unit: 'C' }))));
      // These sinks start after the records, so only a test can write them.
      const latest = { topics: ['plant'], from: 'latest' };
      await hub.reload({
        sink: [sinkOf(keys, 'typed', { ...latest, columns }), sinkOf(keys, 'created', latest)],
      });
      for (const name of ['typed', 'created']) await hub.untilView({ state: 'running' }, name);
      const typed = await hub.command('sinks test typed');
      equal(typed.code, 0);
      match(
        typed.output,
        /Tried the 5 newest records and rolled back; 1 rejected\. NULL in every row: unit\./,
      );
      match(typed.output, /RECORD +n +unit\nplant\/0 offset 2 +3 +NULL\n/);
      match(typed.output, /Rejected plant\/0 offset 5: invalid input syntax for type integer: "six"/);
      match((await hub.command('sinks test created')).output, /offset 6 .*\{"n": 7, "unit": "C"\}/);
      deepEqual(await server.query('SELECT FROM typed UNION ALL SELECT FROM created'), []);

      await hub.produce('plant', json(...[11, 12, 13, 14, 15].map((n) => ({ n }))));
      await hub.untilView({ written: 5 }, 'typed');
      match((await hub.command('sinks test typed')).output, /none rejected/);
    });
    await withWriter({ ...keys, table: 'absent' }, async (writer) => {
      const [row] = await writer.preview!(SOURCE, sinkRecord(0, 'ON'), neverAborted());
      equal(row!['value_text'], 'ON');
    });
    deepEqual(await server.query("SELECT to_regclass('absent')"), [[null]]);
  },
);

const decoding = postgresCase(
  'stores decoded Avro, Protobuf, framed JSON and Sparkplug values',
  async (server, keys) => {
    await server.query(`CREATE TABLE states (id text PRIMARY KEY, unit text);
    CREATE TABLE metrics (node text, name text, value integer)`);
    const sinks = [
      sinkOf(keys, 'plant', { decode: true }),
      sinkOf(keys, 'states', {
        decode: true,
        columns: columnsOf({ id: 'key.id', unit: 'value.unit' }),
        upsert: ['id'],
      }),
      sinkOf(keys, 'metrics', {
        decode: true,
        topics: ['spBv1.0'],
        rows_from: 'value.metrics',
        columns: columnsOf({ node: 'level.4', name: 'value.metrics.name', value: 'value.metrics.value' }),
      }),
    ];
    await withSinkHub({ sink: sinks }, async (hub) => {
      const registry = registryAt(hub.process.adminUrl);
      const framer = async (subject: string, schema: object, indexes?: number[]) => {
        const { id } = (await registry(`POST /subjects/${subject}/versions`, schema)).body;
        return (payload: string) =>
          Buffer.concat([writeSchemaId({ id }, indexes), Buffer.from(payload)]).toString('base64');
      };
      const reading = await framer('a', avro('Reading', 'unit'));
      const key = await framer('k', avro('Key', 'id'));
      const proto = await framer(
        'p',
        { schemaType: 'PROTOBUF', schema: 'syntax = "proto3"; message R { string unit = 1; }' },
        [0],
      );
      const framedJson = await framer('j', { schemaType: 'JSON', schema: '{"type":"object"}' });
      const values = [
        reading('\x02A'),
        proto('\x0a\x01P'),
        reading('\x08'),
        framedJson('{"unit":"J"}'),
        btoa('{"unit":"plain"}'),
      ];
      await hub.produce(
        'plant',
        values.map((value) => ({ value, valueEncoding: 'base64' })),
      );
      await hub.untilView({ written: 4, skipped: 1 }, 'plant');
      deepEqual(await server.query(`SELECT value->>'unit' FROM plant ORDER BY "offset"`), [
        ['A'],
        ['P'],
        ['J'],
        ['plain'],
      ]);

      const encodings = { keyEncoding: 'base64', valueEncoding: 'base64' };
      await hub.produce('states', [
        { key: key('\x02a'), value: reading('\x02C'), ...encodings },
        { key: key('\x02b'), value: reading('\x02F'), ...encodings },
        { key: key('\x02a'), value: null, keyEncoding: 'base64' },
      ]);
      await hub.untilView({ written: 3 }, 'states');
      deepEqual(await server.query('SELECT * FROM states'), [['b', 'F']]);

      const device = await mqttJsOn(hub.process.mqttPort, 5);
      const birth = sparkplug(
        { name: 'temp', alias: 1, type: INT32, value: 20 },
        { name: 'rpm', type: INT32, value: 9 },
      );
      await device.publishAsync('spBv1.0/site/NBIRTH/pump', birth, { qos: 1 });
      await device.publishAsync('spBv1.0/site/NDATA/pump', sparkplug({ alias: 1, value: -4 }), { qos: 1 });
      const packed = compressed(sparkplug({ alias: 1, value: 7 }), 'GZIP');
      await device.publishAsync('spBv1.0/site/NDATA/pump', packed, { qos: 1 });
      await device.endAsync();
      await hub.untilView({ written: 3 }, 'metrics');
      deepEqual(await server.query('SELECT * FROM metrics'), [
        ['pump', 'temp', '20'],
        ['pump', 'rpm', '9'],
        ['pump', 'temp', '-4'],
        ['pump', 'temp', '7'],
      ]);
    });
  },
);

const historical = postgresCase(
  'lets a historical Sparkplug sample insert a row, but not update one',
  async (server, keys) => {
    const sample = (name: string, value: number, isHistorical?: true) => ({ name, value, isHistorical });
    const messages = [
      [sample('a', 24), sample('a', 5, true)],
      [sample('a', 6, true), sample('b', 7, true)],
      [sample('b', 8, true), sample('c', 9, true)],
      [sample('c', 10), sample('a', 11, true)],
    ];
    const recordOf = (offset: number, node: string, metrics: readonly ReturnType<typeof sample>[] | null) => {
      const mqttTopic = `site/7/spBv1.0/g/NDATA/${node}`;
      if (metrics === null) return sinkRecord(offset, null, { mqttTopic });
      const values = Object.fromEntries(metrics.toReversed().map(({ name, value }) => [name, value]));
      const decoded = { value: Buffer.from(JSON.stringify({ values, metrics })) };
      return sinkRecord(offset, sparkplug(...metrics), { mqttTopic, decoded });
    };
    const perMetric = {
      rows_from: 'value.metrics',
      columns: columnsOf({ id: 'value.metrics.name', value: 'value.metrics.value' }),
    };
    const perNode = { columns: columnsOf({ id: 'level.6', value: 'value.values.a' }) };
    const old = [sample('a', 3, true)];
    const byNode = [
      ...messages.map((metrics) => ['a', metrics] as const),
      ['b', [sample('a', 1)]],
      ['b', null],
      ['b', old],
      ['c', old],
      ['c', null],
    ] as const;
    for (const [layout, records, expected] of [
      [perMetric, messages.map((metrics, offset) => recordOf(offset, 'n', metrics)), 'a=24 b=7 c=10'],
      [perNode, byNode.map(([node, metrics], offset) => recordOf(offset, node, metrics)), 'a=24 b=3'],
    ] as const)
      for (const batches of [[records], records.map((record) => [record])]) {
        const table = `latest_${records.length}_${batches.length}`;
        await server.query(`CREATE TABLE ${table} (id text PRIMARY KEY, value integer)`);
        for (const batch of batches)
          await writeOnce(
            { ...keys, ...layout, name: table.replaceAll('_', '-'), table, upsert: ['id'] },
            batch,
          );
        deepEqual(
          await server.query(`SELECT string_agg(id || '=' || value, ' ' ORDER BY id) FROM ${table}`),
          [[expected]],
        );
      }
  },
);

const twoHubs = postgresCase(
  "keeps the device's topic through an edge hub's Kafka sink",
  async (server, keys) => {
    await server.query('CREATE TABLE filtered (topic text, device integer)');
    const topics = ['berlin.plant'];
    const columns = columnsOf({ topic: 'mqtt_topic', device: 'level.2' });
    const sinks = [
      sinkOf(keys, 'every', { topics }),
      sinkOf(keys, 'filtered', { topics, columns, mqtt: ['plant/+/temp'] }),
    ];
    await withSinkHub({ mqtt: { copied_headers: 'ignore' }, sink: sinks }, async (central) => {
      const url = `kafka://${addressOf(central.process.kafkaPort)}`;
      await withSinkHub(
        { sink: [{ name: 'out', topics: ['plant'], url, topic_prefix: 'berlin.' }] },
        async (edge) => {
          const device = await mqttJsOn(edge.process.mqttPort, 5);
          for (const topic of ['plant/7/rpm', 'plant/7/temp'])
            await device.publishAsync(topic, '1', { qos: 1 });
          await device.endAsync();
          await central.untilView({ written: 2 }, 'every');
          await central.untilView({ written: 1 }, 'filtered');
        },
      );
      deepEqual(await server.query('SELECT mqtt_topic FROM every ORDER BY 1'), [
        ['plant/7/rpm'],
        ['plant/7/temp'],
      ]);
      deepEqual(await server.query('SELECT * FROM filtered'), [['plant/7/temp', '7']]);
    });
  },
);

const slowTable = postgresCase('shrinks the batches that exceed its timeout', async (server, keys) => {
  await server.query(`CREATE TABLE plant (n integer);
    CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.005); RETURN NEW; END';
    CREATE TRIGGER slow BEFORE INSERT ON plant FOR EACH ROW EXECUTE FUNCTION slow()`);
  const sink = sinkOf(keys, 'plant', { name: 'out', columns: columnsOf({ n: 'value' }), timeout: '500ms' });
  await withSinkHub({ sink: [sink] }, async (hub) => {
    await hub.produce(
      'plant',
      Array.from({ length: 200 }, (_none, n) => ({ value: `${n}` })),
    );
    await hub.untilView({ state: 'running', lag: 0, skipped: 0 });
    deepEqual(await server.query('SELECT count(*), count(DISTINCT n) FROM plant'), [['200', '200']]);
  });
});

export const postgresSinkCases: readonly InteropCase[] = [
  wrongSettings,
  badRecords,
  missingPartition,
  givenUp,
  keyTopics,
  clearedState,
  rehearsal,
  decoding,
  historical,
  twoHubs,
  slowTable,
];
