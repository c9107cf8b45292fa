// Devices, their readings, and the rules that govern them.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { MqttConnection } from '../mqtt-work.ts';
import { HOUR_MS, mqttTopicOf, nameOf, readings } from './inputs.ts';
import { monitor } from './log-features.ts';
import { each, type Feature, hasLength, linesOf, type Site, times } from './site.ts';

async function promql(site: Site, query: string, range?: Record<string, string>) {
  const parameters = new URLSearchParams({ query, ...range });
  return (await site.json(`/prometheus/api/v1/query${range ? '_range' : ''}?${parameters}`)).data.result;
}

async function startFleet(site: Site): Promise<void> {
  const read = (name: string) => readFileSync(join(site.directory, name), 'utf8');
  await site.cli('init --fleet --host localhost');
  const toml = read('polylog.toml')
    .replace(/127\.0\.0\.1:\d+/g, '127.0.0.1:0')
    .replace('name = "local"', 'name = "http"');
  await site.startWith(toml.replace(/^\[log\][^[]*/m, '').concat('\n[log]\nformat = "json"\n'));
  site.logIn('admin', read('admin.password').trim());
}

const firstPage = async (site: Site, path: string) => (await site.json(path)).items;

export const DEVICE_FEATURES: Record<string, Feature> = {
  devices: {
    size: 500,
    async run(site, size, step) {
      await site.start({ mqtt: { receipts_topic: 'receipts' } });
      await step.once('connect, subscribe and leave', () =>
        each(size, async (index) => {
          const device = await MqttConnection.open(site.hub.mqttPort, {
            clientId: nameOf(index),
            expirySeconds: 86_400,
          });
          await device.subscribe([`commands/${nameOf(index)}/#`]);
          await device.publish(mqttTopicOf(index), Buffer.from('21.5'));
          await device.disconnect();
        }),
      );
      await site.produce(
        'commands',
        times(size, (index) => ({ key: `commands/${nameOf(index)}`, value: 'stop' })),
      );
      await step.read('GET all', () => hasLength(site.list('mqtt/devices'), size));
      await step.read('dashboard first page', () => hasLength(firstPage(site, 'mqtt/devices'), 50));
      await step.read('dashboard by queue', async () =>
        assert.equal((await firstPage(site, 'mqtt/devices?sort=queued'))[0].queued, 1),
      );
      await step.read('dashboard search', () => hasLength(site.list(`mqtt/devices?search=${nameOf(7)}`), 1));
      await step.read('dashboard messages', async () =>
        assert.equal((await site.json(`mqtt/devices/${nameOf(7)}/messages`)).deliveries.length, 1),
      );
      await step.read('GET sessions', () => hasLength(site.list('mqtt/sessions'), size));
      await step.read('GET subscriptions', () => hasLength(site.list('mqtt/subscriptions'), size));
      await step.read('GET consumers', () => hasLength(site.list('consumers'), size));
      await monitor(site, step);
      await step.once('CLI list', () => hasLength(site.cli('devices list --json'), size));
      await step.once('DELETE sessions', () =>
        each(size, (index) => site.text(`mqtt/sessions/${nameOf(index)}`, 'DELETE')),
      );
      await hasLength(site.list('mqtt/sessions'), 0);
    },
  },

  fleet: {
    size: 300,
    async run(site, size, step) {
      await startFleet(site);
      site.write('names.txt', times(size, nameOf).join('\n'));
      await step.once('CLI add', () => site.cli('devices add --from names.txt'));
      await step.read('GET logins', () => hasLength(site.list('device-logins'), size));
      await step.read('GET devices', () => hasLength(site.list('mqtt/devices?state=never-connected'), size));
      await step.once('POST a command to each', () =>
        each(size, (index) =>
          site.json('commands', 'POST', { to: nameOf(index), payload: 'stop', id: `c-${index}` }),
        ),
      );
      await step.once('GET 100 outcomes', () =>
        each(100, async (index) => assert.equal((await site.json(`commands/c-${index}`)).state, 'waiting')),
      );
      await step.once('POST a command to all', async () =>
        assert.equal(
          (await site.json('commands', 'POST', { to: '@all', payload: 'update' })).counts.waiting,
          size,
        ),
      );
      await monitor(site, step);
      const erased = times(size / 3, nameOf);
      await site.produce(
        'readings',
        readings(100 * size, size).map(({ value }, index) => ({
          key: `readings/${nameOf(index % size)}/temp`,
          value,
        })),
      );
      await step.once('CLI erase a third', async () =>
        assert.match(
          (await site.cli(['devices', 'erase', ...erased, '--yes'])).join('\n'),
          /Records erased: [1-9]/,
        ),
      );
      await step.once('CLI passwd', () => site.cli('devices passwd --from names.txt'));
      await step.once('CLI remove', () => site.cli('devices remove --from names.txt'));
      await hasLength(site.list('device-logins?state=removed'), size);
    },
  },

  'last values': {
    size: 3000,
    async run(site, size, step) {
      await site.start();
      await site.produce('plant', readings(2 * size, size));
      await step.read('GET all', () => hasLength(site.list('mqtt/last-values'), size));
      await step.read('GET a filter', () =>
        hasLength(site.list('mqtt/last-values?filter=plant/line-7/%2B'), size / 20),
      );
      await step.read('dashboard tree', () => hasLength(firstPage(site, 'mqtt/topics?parent=plant'), 20));
      await step.read('dashboard find', () => hasLength(site.list(`mqtt/topics?find=${nameOf(7)}`), 1));
      await step.read('PromQL labels', async () =>
        assert.equal((await site.json('/prometheus/api/v1/label/topic/values')).data.length, size),
      );
      await step.read('PromQL instant', () =>
        hasLength(promql(site, 'last_over_time(mqtt_value{field="celsius"}[2d])'), size),
      );
      await step.read('PromQL ages', () =>
        hasLength(promql(site, 'mqtt_age_seconds{topic=~"plant/.+"} >= 0'), size),
      );
      await step.once('CLI last', () => hasLength(site.cli('last plant/# --json'), size));
      await step.once('CLI sub', () => hasLength(site.cli(`sub $last/plant/# -q 1 -c ${size}`), size));
    },
  },

  series: {
    size: 20_000,
    async run(site, size, step) {
      await site.start();
      const nowMs = Date.now();
      await site.produce('plant', readings(size, 100, nowMs));
      const plot = async (query: string, expected: number) => {
        const { series } = await site.json(`series?from=-25h&${query}`);
        assert.equal(
          series.flatMap(({ points }) => points).reduce((sum, { count }) => sum + count, 0),
          expected,
        );
      };
      await step.once('GET first query', () => plot('filter=plant/%23&field=celsius&step=1h', size));
      await step.read('dashboard one device', () =>
        plot(`filter=${mqttTopicOf(7)}&field=celsius&points=600`, size / 100),
      );
      await step.once('GET every field', () => plot('filter=plant/%23&field=*&step=30m', 2 * size));
      await step.once('GET local days', () =>
        plot('filter=plant/%23&field=kwh&step=1d&timeZone=Europe/Lisbon', size),
      );
      await step.once('GET CSV by minute', async () =>
        assert(
          linesOf(await site.text('series?from=-25h&filter=plant/%23&field=celsius&step=1m&format=csv'))
            .length >= Math.min(size, 144_000),
        ),
      );
      const day = { start: `${(nowMs - 23 * HOUR_MS) / 1000}`, end: `${nowMs / 1000}`, step: '300' };
      await step.once('PromQL max', () =>
        hasLength(promql(site, 'max_over_time(mqtt_value{field="celsius"}[15m])', day), 100),
      );
      await step.once('PromQL rate', () =>
        hasLength(promql(site, 'sum(rate(mqtt_value{field="kwh"}[1h]))', day), 1),
      );
      await step.once('CLI series', async () =>
        assert((await site.cli('series plant/# --field celsius --from -25h --step 1h')).length > 2400),
      );
    },
  },

  retained: {
    size: 500,
    async run(site, size, step) {
      await site.start();
      await step.once('POST', () =>
        each(size, (index) =>
          site.json('mqtt/publish', 'POST', {
            topic: mqttTopicOf(index),
            payload: 'online',
            qos: 1,
            retain: true,
          }),
        ),
      );
      await step.read('GET all', () => hasLength(site.list('mqtt/retained'), size));
      await step.read('dashboard first page', () => hasLength(firstPage(site, 'mqtt/retained'), 50));
      await step.read('GET a filter', () =>
        hasLength(site.list('mqtt/retained?filter=plant/line-7/%2B'), size / 20),
      );
      await step.once('CLI list', () => hasLength(site.cli('retained list --json'), size));
      await step.once('CLI sub', () => hasLength(site.cli(`sub plant/# -q 1 -c ${size}`), size));
      await step.once('DELETE', async () =>
        assert.equal((await site.json('mqtt/retained?filter=plant/%23', 'DELETE')).cleared, size),
      );
    },
  },

  rules: {
    size: 100,
    async run(site, size, step) {
      await startFleet(site);
      const [users, rules, quotas] = await Promise.all(
        ['users', 'access/rules', 'quotas'].map(async (path) => (await site.list(path)).length),
      );
      const rule = (index: number) => ({
        user: nameOf(index),
        effect: 'allow',
        operations: ['read'],
        kind: 'mqtt',
        name: `${mqttTopicOf(index)}/#`,
      });
      await step.once('POST users', () =>
        each(size, (index) => site.json('users', 'POST', { name: nameOf(index) })),
      );
      await step.once('POST', () =>
        each(size, (index) => site.json('access/rules', 'POST', { rules: [rule(index)] })),
      );
      await step.once('PATCH quotas', () =>
        each(size, (index) =>
          site.json(`quotas?user=${nameOf(index)}`, 'PATCH', { producerByteRate: 65_536 }),
        ),
      );
      for (const [path, declared] of Object.entries({ users, 'access/rules': rules, quotas }))
        await step.read(`GET ${path}`, () => hasLength(site.list(path), size + declared!));
      await step.once('POST test', () =>
        each(size, async (index) => {
          const request = { user: nameOf(index), operation: 'read', kind: 'mqtt', name: mqttTopicOf(index) };
          assert((await site.json('access/test', 'POST', request)).allowed);
        }),
      );
      await step.once('CLI list', () => hasLength(site.cli('access list --json'), size + rules!));
      await step.once('DELETE users', () =>
        each(size, (index) => site.text(`users/${nameOf(index)}`, 'DELETE')),
      );
      await hasLength(site.list('users'), users!);
    },
  },
};
