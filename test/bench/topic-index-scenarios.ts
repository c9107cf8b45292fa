// What reading one device's messages costs among those of 2,000 and 20,000 devices, on a hub with 1 GiB of memory.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { LONG_LEASES, ProcessCluster } from '../cluster/harness/process-cluster.ts';
import { type HubProcess, hubConfigText, startConfiguredHub } from '../helpers/hub-process.ts';
import { whenQuiet } from './measured-hub.ts';
import { NO_RETENTION, OfflineFleet } from './offline-fleet.ts';
import type { Probe } from './probe.ts';
import { peakResidentMiB } from './process-usage.ts';
import type { Result } from './scenario.ts';

const DEVICES = 20_000;
const COMMANDS = 48;
const SAMPLED_DEVICES = 12;
const SMALL_FLEET = 'a tenth of the fleet';
const MQTT_LIMITS = { connections: 30_000, connect_rate: 0 };
const MQTT_LISTENER = `[[listener]]
name = "mqtt"
protocol = "mqtt"
bind = "127.0.0.1:0"
limits = { connections = ${MQTT_LIMITS.connections}, connect_rate = 0 }
`;

/** The scrubber starts to read the whole log after a minute, which would count as the devices' reads. */
const STORAGE = '[storage]\nscrub_interval = "0s"\n';

function printWarnings(log: string): void {
  const lines = log.split('\n').filter((line) => line !== '' && !line.includes('"level":"info"'));
  for (const line of lines.slice(-20)) process.stderr.write(`${line}\n`);
}

async function withHub<Value>(directory: string, use: (hub: HubProcess) => Promise<Value>, storageKeys = '') {
  const config = join(directory, 'polylog.toml');
  const text = hubConfigText(join(directory, 'data'), MQTT_LISTENER + NO_RETENTION + STORAGE + storageKeys, [
    'kafka',
    'http',
  ]);
  mkdirSync(directory, { recursive: true });
  writeFileSync(config, text.replace('[server]\n', '[server]\nmemory_limit = "1GiB"\n'));
  const hub = await startConfiguredHub(directory, config);
  return use(hub).finally(() => hub.kill().then(() => printWarnings(hub.log())));
}

async function sample(
  fleet: OfflineFleet,
  how: 'return' | 'replay',
  hub: Pick<HubProcess, 'pid' | 'mqttPort'>,
) {
  await whenQuiet(hub.pid);
  return { ...(await fleet.measure(how, hub, SAMPLED_DEVICES)), peakResidentMiB: peakResidentMiB(hub.pid) };
}

async function queueCommands(
  fleet: OfflineFleet,
  hub: HubProcess,
  protocol: 'mqtt' | 'kafka',
  sessions = SAMPLED_DEVICES,
) {
  await fleet.subscribe(hub.mqttPort, sessions);
  await (protocol === 'mqtt' ? fleet.publish(hub.mqttPort) : fleet.produce(hub.kafkaPort));
}

async function whenCompressed({ adminUrl }: HubProcess): Promise<void> {
  for (;;) {
    const { items } = await (
      await fetch(`${adminUrl}/api/v1/topics/site/partitions/0/segments?limit=1000`)
    ).json();
    if (items.every(({ bytes, uncompressedBytes }) => bytes < uncompressedBytes)) return;
    await delay(200);
  }
}

async function onRestartedNode(fleet: OfflineFleet): Promise<Result> {
  const cluster = await ProcessCluster.start({
    etcdMembers: 1,
    cluster: LONG_LEASES,
    server: { memory_limit: '1GiB' },
    toml: STORAGE,
    listeners: { mqtt: { limits: MQTT_LIMITS } },
  });
  try {
    const node = cluster.hubs[1]!;
    await cluster.createTopic('site', 3);
    await fleet.subscribe(node.port('mqtt'), SAMPLED_DEVICES);
    await fleet.publish(node.port('mqtt'));
    await node.stop('SIGTERM');
    await cluster.recover();
    return await sample(fleet, 'return', { pid: node.process.pid!, mqttPort: node.port('mqtt') });
  } finally {
    for (const hub of cluster.hubs) printWarnings(hub.process.log);
    await cluster.stop();
  }
}

type Measure = (fleet: OfflineFleet, directory: string) => Promise<Result>;

const afterKill =
  (protocol: 'mqtt' | 'kafka'): Measure =>
  async (fleet, directory) => {
    await withHub(directory, (hub) => queueCommands(fleet, hub, protocol));
    return withHub(directory, (hub) => sample(fleet, 'return', hub));
  };

function row(
  name: string,
  measure: Measure,
  { devices = DEVICES, commands = COMMANDS, isLong = false } = {},
): Probe {
  return {
    name: `device queue: ${name}`,
    metric: 'cpuMs',
    isOnce: true,
    isLong,
    targets: [
      { metric: 'cpuMs', against: SMALL_FLEET, atMost: 5 },
      { metric: 'readKiB', atMost: 32 },
      { metric: 'peakResidentMiB', atMost: 1024 },
    ],
    open: async ({ directory, scale }) => {
      const run = (share: number) => () =>
        measure(
          new OfflineFleet(Math.max(100, Math.round(devices * scale * share)), commands),
          join(directory, `${share}`),
        );
      return { runners: { [SMALL_FLEET]: run(0.1), hub: run(1) }, close: async () => undefined };
    },
  };
}

export const topicIndexScenarios: readonly Probe[] = [
  row('a return after kill -9', afterKill('mqtt')),
  row('a return to large Kafka batches', afterKill('kafka')),
  row('a return to compressed segments', async (fleet, directory) => {
    await withHub(directory, (hub) => queueCommands(fleet, hub, 'kafka'));
    const measure = (hub: HubProcess) => whenCompressed(hub).then(() => sample(fleet, 'return', hub));
    return withHub(directory, measure, 'check_interval = "200ms"\n');
  }),
  row('a later replay', async (fleet, directory) => {
    await withHub(directory, (hub) => fleet.produce(hub.kafkaPort));
    return withHub(directory, (hub) =>
      fleet.measure('replay', hub, 1).then(() => sample(fleet, 'replay', hub)),
    );
  }),
  row(
    'a million topics that are used once',
    (fleet, directory) =>
      withHub(directory, (hub) =>
        queueCommands(fleet, hub, 'kafka').then(() => sample(fleet, 'return', hub)),
      ),
    { devices: 1_000_000, commands: 1 },
  ),
  row('a return to a restarted cluster node', onRestartedNode, { isLong: true }),
  row(
    'all devices return together',
    (fleet, directory) =>
      withHub(directory, async (hub) => {
        await queueCommands(fleet, hub, 'mqtt', fleet.devices);
        // Leaves the hub some of a limit of 20,000 open files.
        const cost = await fleet.measure('return', hub, fleet.devices, 16_000);
        return { ...cost, peakResidentMiB: peakResidentMiB(hub.pid) };
      }),
    { isLong: true },
  ),
];
