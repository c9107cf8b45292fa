// Series and devices on a restored hub.
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { connect, publish } from '../../../helpers/mqtt-operations.ts';
import { T0 } from '../../series/fixture.ts';
import { BackedUpHub, backupToml, MemoryTarget, newDirectory, succeed, URL } from './fixture.ts';

/** Continues the `[mqtt]` section of the fixture's configuration. */
const LAST_VALUES = 'last_values = true\n';

const SOURCES = {
  'a restore point': async (node) => `${URL} --from ${await node.point()}`,
  'an archive': async (node) => {
    const archive = join(newDirectory(), 'archive');
    await succeed(`backup ${archive} --admin ${node.hub.adminUrl}`);
    return archive;
  },
};

it.each(Object.keys(SOURCES))(
  'restores series and the states of devices from %s',
  async (kind) => {
    new MemoryTarget();
    const node = await new BackedUpHub(LAST_VALUES + backupToml()).start();
    const report = (hub, ...values) =>
      hub.append(
        'plant',
        values.map((value) => ({ key: 'plant/7', value: `${value}`, timestampMs: T0 })),
      );
    const series = (hub) => hub.api(`GET /series?filter=plant/7&from=${T0}&step=1h`);
    const device = (hub, clientId) => hub.api(`GET /mqtt/devices/${clientId}`);

    await report(node, 1, 3);
    const sensor = await connect(node.hub.mqttPort, { clientId: 'dropped' });
    await publish(sensor, 'status/7');
    sensor.socket.destroy();
    await expect.poll(() => device(node, 'dropped')).toMatchObject({ disconnectReason: 'connection-lost' });
    const dropped = await device(node, 'dropped');
    // A stop writes the pending states.
    await node.restart();
    const stored = () => node.log('__mqtt_sessions').highWatermark;
    const count = stored();
    await connect(node.hub.mqttPort, { clientId: 'online' });
    await expect.poll(stored).toBeGreaterThan(count);
    const source = await SOURCES[kind](node);

    await connect(node.hub.mqttPort, { clientId: 'later' });
    const lostOffsets = await report(node, 100);
    expect((await series(node)).series[0].points).toMatchObject([{ count: 3, max: 100 }]);
    await node.stop();

    const directory = newDirectory();
    await succeed(`restore ${source} data --skip-offsets 0`, directory);
    const restored = await new BackedUpHub(LAST_VALUES, directory).start();
    expect(await device(restored, 'dropped')).toEqual({ ...dropped, recentMessages: 0 });
    expect((await restored.api('GET /mqtt/devices')).items).toMatchObject([
      { clientId: 'dropped' },
      { clientId: 'online', connected: false, disconnectReason: 'hub-restarted' },
    ]);
    expect(await series(restored)).toMatchObject({
      series: [{ topic: 'plant/7', points: [{ timeMs: T0, count: 2, min: 1, max: 3, first: 1, last: 3 }] }],
      isPartial: false,
    });
    expect(await report(restored, 8)).toEqual(lostOffsets);
    expect((await series(restored)).series[0].points).toMatchObject([{ count: 3, max: 8, avg: 4, last: 8 }]);
  },
  60_000,
);
