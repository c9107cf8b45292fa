// The loads of `npm run bench -- compare`. A slice is a fixed amount of work, about 100 ms on two cores.
import type { Generators } from '../generators.ts';
import type { Broker } from '../peers.ts';
import { inParallel, MqttConnection } from '../scale/mqtt-work.ts';
import type { Generator } from '../scenario.ts';

/** Runs one slice of load and returns its operations per second. */
type Slice = (broker: Broker, generators: Generators) => Promise<number>;

export interface PairedRow {
  readonly name: string;
  /** Records, messages or connections in each slice. */
  readonly operations: number;
  /** Runs once on each new hub. */
  readonly prepare?: Slice;
  readonly slice: Slice;
}

const CONCURRENT_CONNECTS = 50;
/** Larger than the caches, so that every slice reads and encodes the records again. */
const BACKLOG_RECORDS = 500_000;

function generated(name: string, generator: Generator, args: string, records: number): PairedRow {
  // The default time limit would shorten a slice on a busy machine.
  const load = { generator, args: [...args.split(' '), '--seconds', '100'] };
  const topic = generator === 'mqtt-load' && !args.includes('--first-levels') ? 'paired/1/state' : 'paired';
  return {
    name,
    operations: records,
    async slice(broker, generators) {
      return (await generators.run(load, { broker, topic, records })).recordsPerSecond!;
    },
  };
}

/** Connects and disconnects the same clients in every slice, so persistent sessions are resumed. */
function connects(name: string, clients: number, expirySeconds: number): PairedRow {
  return {
    name,
    operations: clients,
    async slice({ mqttPort }) {
      const startedMs = performance.now();
      await inParallel(clients, CONCURRENT_CONNECTS, async (number) => {
        const options = { clientId: `device-${number}`, expirySeconds, resumesSession: expirySeconds > 0 };
        await (await MqttConnection.open(mqttPort!, options)).disconnect();
      });
      return (clients * 1_000) / (performance.now() - startedMs);
    },
  };
}

export const PAIRED_ROWS: readonly PairedRow[] = [
  generated('produce 100 B × 100', 'kafka-load', '--batch 100 --connections 4', 100_000),
  generated('produce 100 B × 10', 'kafka-load', '--batch 10 --connections 16', 40_000),
  {
    ...generated('fetch 100 B × 100', 'kafka-load', '--mode fetch', BACKLOG_RECORDS),
    prepare: generated('backlog', 'kafka-load', '--batch 100 --connections 4', BACKLOG_RECORDS).slice,
  },
  generated('publish QoS 0, 1 → 1', 'mqtt-load', '--qos 0', 40_000),
  generated('publish QoS 1, 1 → 1', 'mqtt-load', '--qos 1', 30_000),
  generated(
    'publish QoS 1, 100 devices → 1',
    'mqtt-load',
    '--qos 1 --in-flight 1 --publishers 100 --first-levels 1',
    4_000,
  ),
  connects('CONNECT, clean', 400, 0),
  connects('CONNECT, persistent', 300, 3_600),
];
