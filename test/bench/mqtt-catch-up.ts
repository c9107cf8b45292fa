// The CPU time for 50 sessions to resume after a restart. Each has one message queued before, and one after, unrelated
// traffic in the same partition.
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { MeasuredHub } from './measured-hub.ts';
import { inParallel, MqttConnection, type Publishes, publishAll, publishesOf } from './mqtt-work.ts';
import type { Probe } from './probe.ts';
import type { Result } from './scenario.ts';

const SESSIONS = 50;
const MESSAGES = 500_000;
const MESSAGES_PER_BURST = 10_000;
const MESSAGE_BYTES = 64;
const IN_FLIGHT = 1000;
const BASE_ROW = 'catch-up of 50 sessions after 500,000 unrelated messages';

async function measure(directory: string, messages: number): Promise<Result> {
  const hub = await MeasuredHub.start(directory);
  const connect = (index: number) =>
    MqttConnection.open(hub.mqttPort, {
      clientId: `device-${index}`,
      resumesSession: true,
      expirySeconds: 3600,
    });
  try {
    await inParallel(SESSIONS, SESSIONS, async (index) => {
      const device = await connect(index);
      await device.subscribe([`fleet/${index}/commands/#`]);
      await device.disconnect();
    });
    const publisher = await MqttConnection.open(hub.mqttPort, { clientId: 'publisher' });
    const publish = (publishes: Publishes) =>
      publishAll({ publishers: [publisher], subscribers: [] }, publishes, IN_FLIGHT);
    const commands = publishesOf(SESSIONS, (index) => `fleet/${index}/commands/set`, MESSAGE_BYTES);
    const burst = publishesOf(MESSAGES_PER_BURST, (index) => `fleet/${index % 200}/state`, MESSAGE_BYTES);
    await publish(commands);
    for (let sent = 0; sent < messages; sent += MESSAGES_PER_BURST) await publish(burst);
    await publish(commands);
    publisher.close();
    await hub.restart();
    const cpuMicroseconds = await hub.sample(async () => {
      await inParallel(SESSIONS, SESSIONS, async (index) => {
        const device = await connect(index);
        while (device.received < 2) {
          await new Promise<void>((resolve) => {
            device.onProgress = resolve;
          });
        }
        await device.disconnect();
      });
    });
    return { cpuMs: cpuMicroseconds / 1000 };
  } finally {
    await hub.close();
    rmSync(directory, { recursive: true, force: true });
  }
}

function catchUpRow(name: string, messages: number, targets: Probe['targets']): Probe {
  return {
    name,
    metric: 'cpuMs',
    targets,
    isOnce: true,
    open: async ({ directory, scale }) => ({
      runners: { hub: () => measure(join(directory, 'hub'), messages * scale) },
      close: async () => undefined,
    }),
  };
}

export const catchUpScenarios: readonly Probe[] = [
  catchUpRow(BASE_ROW, MESSAGES, [{ metric: 'cpuMs', atMost: 500 }]),
  catchUpRow('catch-up after ten times the traffic', MESSAGES * 10, [
    { againstRow: BASE_ROW, metric: 'cpuMs', atMost: 2 },
  ]),
];
