// MQTT delivery from one hub process to the others, and the peer traffic that it causes. Requires etcd on the PATH.

import type { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import type { HubNode } from '../cluster/harness/hub-node.ts';
import { ProcessCluster } from '../cluster/harness/process-cluster.ts';
import { mqttJsOn } from '../helpers/mqtt-clients.ts';
import type { Probe } from './probe.ts';
import { cpuSecondsOf } from './process-usage.ts';
import type { Result } from './scenario.ts';
import { percentile } from './statistics.ts';

const MESSAGES = 5000;
const PAYLOAD_BYTES = 1000;
const PARTITIONS = 15;
const DEVICES = 150;
/** Until their code is optimized, the nodes need more than two cores for this load. */
const WARM_UP_RUNS = 5;

async function connect(hub: HubNode) {
  const client = await mqttJsOn(hub.port('mqtt'), 4);
  (client.stream as Socket).setNoDelay(true);
  return client;
}

/** Publishes one QoS 1 message per millisecond through the first node. */
async function measure(
  { hubs, links }: ProcessCluster,
  subscriberHubs: readonly HubNode[],
  isNarrow = false,
): Promise<Result> {
  const latenciesMs: number[] = [];
  const publisher = await connect(hubs[0]!);
  const subscribers = await Promise.all(subscriberHubs.map(connect));
  for (const subscriber of subscribers) {
    subscriber.on('message', (_topic, payload) =>
      latenciesMs.push(performance.now() - payload.readDoubleBE()),
    );
    await subscriber.subscribeAsync(isNarrow ? 'devices/0' : 'devices/#', { qos: 1 });
  }
  const before = { cpuSeconds: cpuSecondsOf(hubs), peerBytes: links.peerBytes, ms: performance.now() };
  const acknowledgements: Promise<unknown>[] = [];
  for (let index = 0; index < MESSAGES; index++) {
    if (performance.now() < before.ms + index) await sleep(1);
    const payload = Buffer.alloc(PAYLOAD_BYTES);
    payload.writeDoubleBE(performance.now());
    acknowledgements.push(publisher.publishAsync(`devices/${index % DEVICES}`, payload, { qos: 1 }));
  }
  await Promise.all(acknowledgements);
  const deliveries = isNarrow ? Math.ceil(MESSAGES / DEVICES) : MESSAGES;
  while (latenciesMs.length < deliveries * subscribers.length) await sleep(10);
  await Promise.all([publisher, ...subscribers].map((client) => client.endAsync()));
  latenciesMs.sort((left, right) => left - right);
  return {
    ...(subscribers.length > 0 && {
      p50Ms: percentile(latenciesMs, 0.5),
      p99Ms: percentile(latenciesMs, 0.99),
    }),
    ...(links.peerBytes > 0 && { kilobytes: (links.peerBytes - before.peerBytes) / MESSAGES / 1000 }),
    records: MESSAGES,
    brokerCpuSeconds: cpuSecondsOf(hubs) - before.cpuSeconds,
  };
}

async function startCluster(nodes: number, isProxied: boolean): Promise<ProcessCluster> {
  const cluster = await ProcessCluster.start({ nodes, isProxied, etcdMembers: 1, listeners: { mqtt: {} } });
  await cluster.createTopic('devices', PARTITIONS);
  return cluster;
}

export const forwardingScenarios: readonly Probe[] = [3, 5].flatMap((nodes): Probe[] => [
  {
    name: `cross-node delivery at 1,000/s, ${nodes} nodes`,
    metric: 'p99Ms',
    targets: [{ metric: 'p99Ms', atMost: 10 }],
    async open({ scale }) {
      const cluster = await startCluster(nodes, false);
      const hub = () => measure(cluster, cluster.hubs.slice(-1));
      for (let run = 0; run < Math.round(WARM_UP_RUNS * scale); run++) await hub();
      return { runners: { hub }, close: () => cluster.stop() };
    },
  },
  {
    name: `peer traffic per 1 kB message, ${nodes} nodes`,
    metric: 'kilobytes',
    targets: [],
    isOnce: true,
    async open() {
      const cluster = await startCluster(nodes, true);
      const runners = {
        'no subscribers': () => measure(cluster, []),
        'narrow subscriber on every node': () => measure(cluster, cluster.hubs, true),
        hub: () => measure(cluster, cluster.hubs),
      };
      return { runners, close: () => cluster.stop() };
    },
  },
]);
