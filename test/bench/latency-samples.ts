// Samples the time from an MQTT client's publish to its own delivery while something else loads the hub.
import type { Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import type { MqttClient } from 'mqtt';
import type { Result } from './scenario.ts';
import { percentile } from './statistics.ts';

const SAMPLE_INTERVAL_MS = 10;
const LAST_SAMPLE_WAIT_MS = 30_000;
const TOPIC = 'bench/latency';

/** Returns the duration of `load` and the p99 latency meanwhile. Disconnects the client. */
export async function sampleLatency(client: MqttClient, load: () => Promise<void>): Promise<Result> {
  (client.stream as Socket).setNoDelay(true);
  await client.publishAsync(TOPIC, 'creates the topic', { qos: 1 });
  await client.subscribeAsync(TOPIC, { qos: 1 });
  const latencies: number[] = [];
  client.on('message', (_topic, sentAtMs) => latencies.push(performance.now() - Number(sentAtMs)));
  let sent = 0;
  const sampler = setInterval(() => {
    sent++;
    client.publish(TOPIC, `${performance.now()}`, { qos: 1 });
  }, SAMPLE_INTERVAL_MS);
  try {
    const startMs = performance.now();
    await load().finally(() => clearInterval(sampler));
    const endMs = performance.now();
    while (latencies.length < sent && performance.now() < endMs + LAST_SAMPLE_WAIT_MS)
      await delay(SAMPLE_INTERVAL_MS);
    if (latencies.length < sent) throw new Error(`${latencies.length} of ${sent} messages arrived`);
    latencies.sort((left, right) => left - right);
    return { ms: Math.round(endMs - startMs), p99Ms: percentile(latencies, 0.99) };
  } finally {
    await client.endAsync(true);
  }
}
