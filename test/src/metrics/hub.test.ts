// A running hub exposes every defined metric in Prometheus format.
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { METRICS, PREFIX } from '../../../src/metrics/definitions.ts';
import { type AdminFixture, openAdmin } from '../admin/admin-fixture.ts';

/** These have no samples until a group exists. */
const GROUP_METRICS = new Set(['group_lag_max', 'groups']);

const LINE = /^[a-z_0-9]+(?:\{(?:[a-z_]+="(?:[^"\\\n]|\\.)*",?)*\})? (?:[-+0-9.e]+|NaN|Nan|\+Inf)$/;

/** Reported only by a hub with `auth` or `tls`. */
const SECURITY_METRIC =
  /^(?:tls_|logins_|jwks_|access_|(?:users|device_passwords_changing|devices_removed)$)/;
const CLUSTER_METRIC = /^(cluster_|replica|isr_|volume_)/;

let admin: AdminFixture;

beforeAll(async () => {
  const listener = (protocol: string): string =>
    `[[listener]]\nname = "${protocol}"\nprotocol = "${protocol}"\nbind = "127.0.0.1:0"\n`;
  admin = await openAdmin({
    toml: `${listener('kafka')}${listener('mqtt')}[mqtt]\nlast_values = true\n[metrics]\ndetailed_topics = ["plants"]\n`,
  });
  await admin.hub.topics.create({ name: 'plants', partitions: 3, replicationFactor: 1, config: {} });
  await admin.append('plants', 1, [{ value: 'one' }, { value: 'two' }]);
});

afterAll(() => admin.close());

async function scrape(path = '/metrics'): Promise<string[]> {
  const { text } = await admin.call(path);
  return text.split('\n');
}

describe('/metrics', () => {
  it('includes every defined metric with its type', async () => {
    await admin.call('/api/v1/topics');
    const lines = await scrape();
    const missing = Object.entries(METRICS)
      .filter(
        ([name]) => !GROUP_METRICS.has(name) && !SECURITY_METRIC.test(name) && !CLUSTER_METRIC.test(name),
      )
      .filter(
        ([, { labels }]) => !['bridge', 'queue', 'sink', 'volume'].some((label) => labels.includes(label)),
      )
      .filter(([name]) => !name.startsWith('delayed_') && name !== 'log_unreadable_offsets')
      .filter(([name]) => !/^schema_(validations|rejects)_/.test(name))
      // These need `[backup]`; see test/src/backup/points/service.long.test.ts.
      .filter(([name]) => !name.startsWith('backup_'))
      // These need a bridge or a sink; see test/end-to-end/backlogs.long.test.ts.
      .filter(([name]) => !name.startsWith('backlog_'))
      // This appears after ten minutes.
      .filter(([name]) => name !== 'log_flushed_bytes_per_day')
      // These appear once the registry is used.
      .filter(([name]) => !/^schema_(registry|cache|worker)_/.test(name))
      .filter(([name, { type }]) => !lines.includes(`# TYPE ${PREFIX}${name} ${type}`));
    expect(missing.map(([name]) => name)).toEqual([]);
  });

  it('uses valid exposition syntax', async () => {
    const lines = (await scrape()).filter((line) => line !== '' && !line.startsWith('#'));
    expect(lines.filter((line) => !LINE.test(line))).toEqual([]);
  });

  it('includes process metrics', async () => {
    const lines = await scrape();
    expect(lines).toContain('# TYPE process_resident_memory_bytes gauge');
  });

  it("omits the Prometheus client's event loop metrics", async () => {
    expect((await scrape()).filter((line) => line.includes('eventloop'))).toEqual([]);
  });

  it('reports group lag', async () => {
    await admin.commit('readers', 'plants', 1, 1);
    // The partition has two records.
    expect(await scrape()).toContain('polylog_group_lag_max{group="readers"} 1');
  });

  it('does not subtract refused MQTT publishes from the appended records', async () => {
    for (const topic of ['yard/a', '$SYS/a', '$SYS/b'])
      await admin.call({ method: 'POST', path: '/api/v1/mqtt/publish', body: { topic, payload: 'x' } });
    const lines = await scrape();
    expect(lines).toContain('polylog_mqtt_refused_total{reason="publish"} 2');
    expect(lines).toContain('polylog_records_appended_total{source="mqtt"} 1');
  });

  it('counts records produced and read over HTTP', async () => {
    await admin.call({
      method: 'POST',
      path: '/api/v1/topics/plants/records',
      body: { value: 'three', partition: 0 },
    });
    await admin.call('/api/v1/topics/plants/records');
    const lines = await scrape();
    expect(lines).toContain('polylog_records_appended_total{source="http"} 1');
    expect(lines).toContain('polylog_records_delivered_total{sink="http"} 3');
    expect(lines.join('\n')).toMatch(
      /polylog_request_seconds_count\{protocol="http",api="POST \/api\/v1\/topics\/:topic\/records"\} 1/,
    );
  });
});

it('/metrics/detailed defaults to the configured topics', async () => {
  const lines = await scrape('/metrics/detailed');
  expect(lines).toContain('polylog_topic_log_end_offset{topic="plants",partition="1"} 2');
  expect(lines.filter((line) => line.startsWith('polylog_topic_log_bytes{'))).toHaveLength(3);
});
