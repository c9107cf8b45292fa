// An aedes broker on a hub of its own. Both close when the test ends.
import { once } from 'node:events';
import { createServer } from 'node:net';
import { Aedes } from 'aedes';
import { onTestFinished, vi } from 'vitest';
import { openAedesStore } from '../../../src/aedes/aedes-store.ts';
import { portOf } from '../../../src/embedded/port.ts';
import { connect, publishPacket, subscribe } from '../../helpers/mqtt-operations.ts';
import { copyAsIfKilled, temporaryDirectory } from '../hub/hub-fixture.ts';
import { openAedesFixture } from './aedes-fixture.ts';

export const DISK_FULL = { refused: 'disk-full', message: 'The disk is full' };

export async function openHub(directory = temporaryDirectory(), listeners = undefined) {
  const polylog = await openAedesFixture(directory, listeners);
  onTestFinished(() => polylog.close());
  const { hub, messaging } = portOf(polylog);
  return {
    ...polylog,
    hub,
    publisher: messaging.publisher,
    stored: () => hub.topics.partition('plant', 0)?.highWatermark ?? 0,
    command: (value, topic = 'plant') => polylog.produce(topic, { key: `${topic}/valve`, value }),
    /** Starts a hub on the data that kill -9 would leave now. */
    kill: () => openHub(copyAsIfKilled(directory)),
  };
}

export async function startBroker(polylog, options = {}, storeOptions = {}) {
  const aedes = await Aedes.createBroker({ ...(await openAedesStore(polylog, storeOptions)), ...options });
  const server = createServer({ noDelay: true }, aedes.handle).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const stop = async () => {
    await new Promise((resolve) => aedes.close(resolve));
    server.close();
  };
  onTestFinished(stop);
  const open = (clientId, clean = false) => connect(server.address().port, { clientId, clean }, 4);
  return {
    aedes,
    stop,
    port: server.address().port,
    connect: open,
    /** Leaves a persistent session that subscribes to everything. */
    async addOfflineDevice(clientId = 'device') {
      const device = await open(clientId);
      await subscribe(device, 'plant/#', 'yard/#');
      device.send({ cmd: 'disconnect' });
      await device.end();
    },
    /** Connects, and returns the payloads that arrive before a new message. */
    async queued(clientId = 'device') {
      const device = await open(clientId);
      aedes.publish(publishPacket('plant/end', { payload: 'end' }), () => {});
      const payloads = [];
      while (payloads.at(-1) !== 'end') {
        const { payload, messageId } = await device.expect('publish');
        device.send({ cmd: 'puback', messageId });
        payloads.push(`${payload}`);
      }
      return payloads.slice(0, -1);
    },
  };
}

/** Controls the writes to the state tables that are opened from now on. */
export function interceptStateWrites({ hub }) {
  const disk = { isFull: false, delay: undefined, refusedCount: 0, deletions: [] };
  const openTable = hub.stateTable.bind(hub);
  vi.spyOn(hub, 'stateTable').mockImplementation(async (options) => {
    const table = await openTable(options);
    const write = table.write.bind(table);
    table.write = async (partition, records) => {
      if (disk.isFull) {
        disk.refusedCount++;
        return DISK_FULL;
      }
      disk.deletions.push(...records.filter(({ value }) => value === null).map(({ key }) => `${key}`));
      if (disk.delay) await disk.delay;
      return write(partition, records);
    };
    return table;
  });
  return disk;
}
