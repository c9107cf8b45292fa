// A hub for series tests, with a writer that can store any timestamp.
import assert from 'node:assert';
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { encodeAttributes } from '../../../protocols/mqtt/wire/records/record-mapping.ts';
import { SYSTEM_CLOCK } from '../../../src/hub/clock.ts';
import { startSecureHub } from '../../helpers/secure-hub.ts';
import { eventually } from '../../helpers/wait.ts';

export const MINUTE = 60_000;
export const HOUR = 60 * MINUTE;
/** A whole hour, two days ago. */
export const T0 = Math.floor(Date.now() / HOUR) * HOUR - 48 * HOUR;

export const NO_DISK_CACHE = '[history]\ncache_size = "0B"\n';

export function hubToml(extra = '', auth = '') {
  const listener = (name) =>
    `[[listener]]\nname = "${name}"\nprotocol = "${name}"\nbind = "127.0.0.1:0"\n${auth}\n`;
  return `[server]\ndata_dir = "data"\n${listener('http')}${listener('mqtt')}${extra}`;
}

/**
 * Appends one batch of `{ topic, timeMs, value, by }`. `by` says what names the MQTT topic: an `attribute`, as after an
 * MQTT publish, or the `key` or a `header`, as from a Kafka producer.
 */
export async function appendReadings(partition, readings, options = {}) {
  const appended = partition.append(
    { acks: 'flushed', recordCount: readings.length, ...options },
    (writer) => {
      for (const { topic, timeMs, value, by = 'attribute' } of readings) {
        const key = Buffer.from(topic);
        writer.startRecord(timeMs, key, 0, by === 'header' ? -1 : key.length, Number(by === 'header'));
        if (by === 'header') writer.header(Buffer.from(`mqtt.topic${topic}`), 0, 10, 10, 10 + key.length);
        const bytes = Buffer.from(value ?? '');
        const publish = { topic: key, clientId: Buffer.from('sensor'), qos: 1, retain: false, packetId: 0 };
        writer.endRecord(
          bytes,
          0,
          value === null ? -1 : bytes.length,
          by === 'attribute' ? encodeAttributes(publish) : null,
        );
      }
    },
  );
  const refused = appended.refused ?? (await appended.acknowledged).refused;
  if (refused !== undefined) throw new Error(`the append was refused: ${refused}`);
  return appended.baseOffset;
}

export async function openSeriesHub(toml = hubToml(), clock = SYSTEM_CLOCK, directory = undefined) {
  const running = await startSecureHub(toml, { clock, directory });
  const { hub } = running;
  const url = `http://127.0.0.1:${running.port('http')}`;
  const call = async (path, init = {}) => {
    const response = await fetch(url + path, init);
    const text = await response.text();
    const isJson = response.headers.get('content-type')?.includes('/json');
    return {
      status: response.status,
      headers: response.headers,
      text,
      body: isJson ? JSON.parse(text) : undefined,
    };
  };
  return {
    ...running,
    url,
    call,
    series: (query, headers = {}) => call(`/api/v1/series?${new URLSearchParams(query)}`, { headers }),
    /** The paths of the disk cache's files, once its builds have finished. */
    async cacheFiles() {
      await eventually(async () =>
        assert.match((await call('/metrics')).text, /^polylog_series_disk_cache_building 0/m),
      );
      const path = join(hub.settings.dataDirectory, 'series-cache');
      return existsSync(path) ? readdirSync(path).map((name) => join(path, name)) : [];
    },
    async createTopic(name, partitions = 1, config = {}) {
      const topic = await hub.topics.create({ name, partitions, config });
      if ('error' in topic) throw new Error(topic.message);
      return topic.partitions;
    },
    async metric(name, headers = {}) {
      const { text } = await call('/metrics', { headers });
      return Number(
        text
          .split('\n')
          .find((line) => line.startsWith(`polylog_${name} `))!
          .split(' ')[1],
      );
    },
  };
}

export type SeriesHub = Awaited<ReturnType<typeof openSeriesHub>>;
