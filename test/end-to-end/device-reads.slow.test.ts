// A returning device reads only its own messages. A scan would read about 300 KiB for each message.
import { existsSync } from 'node:fs';
import { expect, it, onTestFinished } from 'vitest';
import { NO_RETENTION, OfflineFleet } from '../bench/offline-fleet.ts';
import { startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';

it.skipIf(!existsSync('/proc/self/io'))(
  'reads at most 32 KiB for each message of a device after kill -9 (needs /proc)',
  async () => {
    const directory = temporaryDirectory();
    onTestFinished(directory.remove);
    const start = async () => {
      const hub = await startHubProcess(
        directory.path,
        withShippedSettings(`[topics]\npartitions = 3\n${NO_RETENTION}`),
      );
      onTestFinished(() => hub.kill());
      return hub;
    };
    const fleet = new OfflineFleet(2000, 16);
    const first = await start();
    await fleet.subscribe(first.mqttPort, 20);
    await fleet.publish(first.mqttPort, 8);
    await fleet.produce(first.kafkaPort, 8);
    await first.kill();

    const hub = await start();
    // The last values and each partition's indexes make up for the crash once.
    await fetch(`${hub.adminUrl}/api/v1/mqtt/last-values?filter=none`);
    await fleet.measure('return', hub, 8);
    expect((await fleet.measure('return', hub, 12)).readKiB).toBeLessThan(32);
    expect((await fleet.measure('replay', hub, 12)).readKiB).toBeLessThan(32);
  },
);
