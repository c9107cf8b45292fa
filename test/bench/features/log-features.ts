// Records, topics, groups, schemas and backups.
import assert from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { HOUR_MS, nameOf, orders, readings } from './inputs.ts';
import { each, type Feature, hasLength, linesOf, ndjson, Site, type Step, times } from './site.ts';

const ORDERS = { topic: [{ name: 'orders', partitions: 6 }] };

async function readRecords(site: Site, query: string, expected: number, topic = 'orders'): Promise<void> {
  const lines = linesOf(await site.text(`topics/${topic}/records?${query}`));
  assert.equal(JSON.parse(lines.pop()!).end.records, expected);
  assert.equal(lines.length, expected);
}

/** The requests that the dashboard and a scraper repeat, whatever the hub holds. */
export async function monitor(site: Site, step: Step): Promise<void> {
  await step.read('dashboard overview', async () =>
    assert((await site.json('overview')).connections.http > 0),
  );
  await step.read('GET metrics', async () => assert.match(await site.text('/metrics'), /^polylog_/m));
}

async function startWithBackups(site: Site, settings: object = {}): Promise<string> {
  mkdirSync(join(site.directory, 'nas'));
  const url = pathToFileURL(join(site.directory, 'nas')).href;
  await site.start({ ...settings, backup: { url, interval: '1h' } });
  return url;
}

async function backUpAndRestore(site: Site, step: Step, url: string, records: number): Promise<void> {
  const copies = ['archive', 'point'].map((name) => new Site(site.checkout, join(site.directory, name)));
  for (const { directory } of copies) mkdirSync(directory);
  await step.once('CLI backup', () => site.cli('backup hub.tar'));
  await step.once('CLI restore archive', () => site.cli('restore hub.tar archive/data'));
  await step.once('CLI backups now', () => site.cli('backups now'));
  await step.once('CLI backups verify', () => site.cli(['backups', 'verify', url]));
  await step.once('CLI restore point', () => site.cli(['restore', url, 'point/data']));
  await step.once('CLI log verify', () => site.cli('log verify point/data'));
  for (const restored of copies) {
    await restored.start();
    const topics = await restored.list('topics?internal=false');
    assert.equal(
      topics.reduce((sum, topic) => sum + topic.records, 0),
      records,
    );
    await restored.hub.kill();
  }
}

export const LOG_FEATURES: Record<string, Feature> = {
  records: {
    size: 10_000,
    async run(site, size, step) {
      const url = await startWithBackups(site, ORDERS);
      const nowMs = Date.now();
      const all = orders(size, nowMs);
      const count = (test: (record: (typeof all)[0]) => boolean) => all.filter(test).length;
      const refunded = count(({ value }) => value.includes('refunded'));
      const ofCustomer = count(({ key }) => key === all[0]!.key);
      const [fromMs, toMs] = [nowMs - 9 * HOUR_MS + 1, nowMs - 8 * HOUR_MS + 1];
      await step.once('POST', () => site.produce('orders', all));
      for (const [name, query, expected] of [
        ['GET all', '', size],
        ['GET as JSON', 'valueEncoding=json', size],
        ['GET key', `key=${all[0]!.key}`, ofCustomer],
        ['GET mqttFilter', `mqttFilter=${all[0]!.key}`, ofCustomer],
        ['GET contains', 'contains=refunded', refunded],
        ['GET header', 'header=source=app', count(({ headers }) => headers[0]!.value === 'app')],
        ['GET where', 'where=status = refunded and total >= 0', refunded],
        [
          'GET one hour',
          `from=@${fromMs}&to=@${toMs}`,
          count(({ timestampMs: at }) => at >= fromMs && at < toMs),
        ],
        ['dashboard newest', 'from=-50&decode=text', 300],
      ] as const)
        await step.read(name, () => readRecords(site, `limit=${size}&${query}`, expected));
      await step.once('CLI consume', () => hasLength(site.cli('consume orders'), size));
      await step.once('CLI consume --format', () => hasLength(site.cli('consume orders --format %v'), size));
      await step.once('CLI consume CSV', () => hasLength(site.cli('consume orders --format csv'), size + 1));
      await step.once('CLI sub --from', () =>
        hasLength(site.cli(`sub orders/# --from earliest -q 1 -c ${size}`), size),
      );
      const [values, lines] = [all.map(({ value }) => value).join('\n'), ndjson(all)];
      await step.once('CLI produce', () => site.cli('produce lines', values));
      await step.once('CLI produce --json', () => site.cli('produce copy --json', lines));
      await step.once('CLI pub --lines', () => site.cli('pub shop/web --lines', values));
      await step.once('CLI pub --lines at QoS 1', () => site.cli('pub shop/app --lines -q 1', values));
      await backUpAndRestore(site, step, url, 5 * size);
    },
  },

  topics: {
    size: 100,
    async run(site, size, step) {
      const url = await startWithBackups(site);
      await step.once('POST', () =>
        each(size, (index) => site.json('topics', 'POST', { topic: nameOf(index) })),
      );
      await step.once('POST a record to each', () =>
        each(size, (index) => site.produce(nameOf(index), [{ key: `${nameOf(index)}/temp`, value: '21.5' }])),
      );
      await step.read('GET all', () => hasLength(site.list('topics?internal=false'), size));
      await step.read('dashboard largest', async () =>
        assert.equal((await site.json('topics?sort=bytes')).items.length, 50),
      );
      await step.read('dashboard tree', () => hasLength(site.list('mqtt/topics'), size));
      await step.read('GET last values', () => hasLength(site.list('mqtt/last-values'), size));
      await step.read('GET series', async () =>
        assert.equal((await site.json('series?filter=%2B/temp&from=-1h')).series.length, size),
      );
      await monitor(site, step);
      await step.once('CLI list', async () =>
        assert.equal(
          (await site.cli('topics list --json')).filter((line) => !JSON.parse(line).internal).length,
          size,
        ),
      );
      await step.once('CLI consume a filter', () => hasLength(site.cli('consume +/temp'), size));
      await backUpAndRestore(site, step, url, size);
      await site.hub.kill();
      await site.start();
      await step.once('DELETE', () => each(size, (index) => site.text(`topics/${nameOf(index)}`, 'DELETE')));
      await hasLength(site.list('topics?internal=false'), 0);
    },
  },

  partitions: {
    size: 50,
    async run(site, size, step) {
      await site.start();
      const all = orders(100 * size).map((order, index) => ({ ...order, partition: index % size }));
      await step.once('POST topic', () => site.json('topics', 'POST', { topic: 'orders', partitions: size }));
      await step.once('POST 100 records to each', () => site.produce('orders', all));
      await step.read('GET records', () => readRecords(site, `limit=${all.length}`, all.length));
      await step.read('dashboard newest', () => readRecords(site, 'from=-50&limit=50', 50));
      await step.read('GET offsets by time', async () => {
        const { partitions } = await site.json('topics/orders/offsets?at=-12h,-1h');
        assert.equal(partitions.filter(({ at }) => at.length === 2).length, size);
      });
      await step.once('CLI consume --group', () =>
        hasLength(site.cli('consume orders --group billing'), all.length),
      );
      await step.read('POST group reset', async () => {
        const { partitions } = await site.json('groups/billing/offsets:reset', 'POST', { to: 'time:-12h' });
        assert.equal(partitions.filter(({ after }) => Math.abs(after - 50) <= 1).length, size);
      });
    },
  },

  groups: {
    size: 300,
    async run(site, size, step) {
      await site.start(ORDERS);
      await site.produce('orders', orders(1000));
      await step.once('POST offsets', () =>
        each(size, (index) =>
          site.json(`groups/${nameOf(index)}/offsets:reset`, 'POST', { to: 'earliest', topics: ['orders'] }),
        ),
      );
      await step.read('GET all', async () =>
        assert.equal((await site.list('groups')).filter(({ lag }) => lag === 1000).length, size),
      );
      await step.read('dashboard by lag', async () =>
        assert.equal((await site.json('consumers?sort=lag')).items[0].lag, 1000),
      );
      await monitor(site, step);
      await step.once('CLI list', () => hasLength(site.cli('groups list --json'), size));
      await step.once('DELETE', () => each(size, (index) => site.text(`groups/${nameOf(index)}`, 'DELETE')));
      await hasLength(site.list('groups'), 0);
    },
  },

  schemas: {
    size: 100,
    async run(site, size, step) {
      await site.start();
      const avro = (name: string, fields: number) => ({
        schema: JSON.stringify({
          type: 'record',
          name: name.replace('-', '_'),
          fields: times(fields, (field) => ({
            name: `field${field}`,
            type: ['null', 'double'],
            default: null,
          })),
        }),
      });
      await step.once('POST subjects', () =>
        each(size, (index) =>
          site.json(`/subjects/${nameOf(index)}-value/versions`, 'POST', avro(nameOf(index), 12)),
        ),
      );
      await step.read('dashboard subjects', () => hasLength(site.json('/subjects'), size));
      await step.read('GET schemas', () => hasLength(site.json('/schemas'), size));
      await step.once('GET each ID', () =>
        each(size, (index) => hasLength(site.json(`/schemas/ids/${index + 1}/versions`), 1)),
      );
      await step.once('CLI list', () => hasLength(site.cli('schemas list --json'), size));
      const schema = {
        type: 'object',
        required: ['id'],
        properties: { id: { type: 'integer' }, total: { minimum: 0 } },
      };
      await site.json('/subjects/orders-value/versions', 'POST', {
        schemaType: 'JSON',
        schema: JSON.stringify(schema),
      });
      await site.json('topics', 'POST', { topic: 'orders', config: { 'polylog.schema.validation': 'true' } });
      const all = orders(50 * size);
      await step.once('POST 50 validated records each', () => site.produce('orders', all));
      assert.equal((await site.list('validation'))[0].valid, all.length);
      await step.once('DELETE', () =>
        each(size, (index) => site.text(`/subjects/${nameOf(index)}-value`, 'DELETE')),
      );
      await hasLength(site.json('/subjects'), 1);
    },
  },

  embedded: {
    size: 5000,
    async run(site, size, step) {
      const { startPolylog } = await import(pathToFileURL(join(site.checkout, 'dist/src/polylog.js')).href);
      const polylog = await startPolylog({ config: { server: { data_dir: site.directory }, ...ORDERS } });
      site.pids = [process.pid];
      const all = readings(size, size / 10);
      const batch = orders(size).map(({ key, value }) => ({ key, value, headers: { source: 'web' } }));
      const drain = async (items: AsyncIterable<unknown>, expected: number) => {
        let count = 0;
        for await (const _item of items) if (++count === expected) break;
        assert.equal(count, expected);
      };
      try {
        await step.once('produce an array', () => hasLength(polylog.produce('orders', batch), size));
        await step.once('produce one by one', () =>
          Promise.all(batch.map((record) => polylog.produce('orders', record))),
        );
        await step.read('consume', () => drain(polylog.consume('orders', { follow: false }), 2 * size));
        await step.once('publish', () =>
          Promise.all(all.map(({ key, value }) => polylog.publish(key, value))),
        );
        await step.read('subscribe from earliest', async () =>
          drain(await polylog.subscribe('plant/#', { from: 'earliest' }), size),
        );
      } finally {
        await polylog.close();
      }
    },
  },
};
