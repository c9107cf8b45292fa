// A front end whose clients are added devices with a quota, and the packets of an upload.
import type { Packet } from 'mqtt-packet';
import type { QuotaRates } from '../../../../../protocols/port/index.ts';
import { Budgets } from '../../../../../src/security/quotas/budgets.ts';
import { Meter } from '../../../../../src/security/quotas/meter.ts';
import { publishPacket } from '../../../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { type ServingOptions, serve } from '../../front-end-fixture.ts';

export const TOPIC = 'readings/pump';

/** Each client ID is a device. Only `pump` has the quota. */
export async function serveDevices(rates: QuotaRates | undefined, options: ServingOptions = {}) {
  const broker = await serve({ sysIntervalMs: 0, ...options });
  const { hub, frontEnd } = broker;
  const unused = () => ({ budgets: new Budgets(), throttles: 0, throttledMs: 0 });
  const source = {
    clock: hub.clock,
    version: 0,
    usage: { producer_byte_rate: unused(), consumer_byte_rate: unused(), producer_message_rate: unused() },
    noteThrottled() {},
    isDevice: () => true,
    find: (user, clientId) => (rates && user === 'pump' && !clientId ? { user, rates } : undefined),
  };
  const meter = (_principal: unknown, clientId: string) => new Meter(source, clientId, clientId);
  hub.quotas = { ...hub.quotas, active: true, meter };
  const partition = hub.topics.getOrCreate('readings').partitions[0];
  return {
    ...broker,
    partition,
    counters: frontEnd.counters,
    losses: () => frontEnd.messaging.inputLosses(),
    device: (fields = {}) => broker.client(4, { clientId: 'pump', ...fields }),
    stored: (count: number) => untilTrue(() => partition.logEndOffset >= count),
    /** Sends packets, and waits until the hub has read all of them. */
    async upload(client: { encode(packet: Packet): Buffer; send(bytes: Buffer): void }, packets: Packet[]) {
      const bytes = Buffer.concat(packets.map((packet) => client.encode(packet)));
      const end = frontEnd.counters.bytesReceived + bytes.length;
      client.send(bytes);
      await untilTrue(() => frontEnd.counters.bytesReceived >= end);
    },
  };
}

export function readings(count: number, qos: 0 | 1 = 0, payloadBytes = 0): Packet[] {
  return Array.from({ length: count }, (_, index) =>
    publishPacket(TOPIC, { payload: `${index}`.padEnd(payloadBytes), qos, messageId: index + 1 }),
  );
}
