// CPU time far below saturation, where nearly every message is read, flushed and delivered alone. Devices publish at
// random times without waiting for each other, and one subscriber receives everything.
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay, setImmediate as nextTurn } from 'node:timers/promises';
import mqttPacket from 'mqtt-packet';
import { seededRandom } from '../helpers/faulty-file-system.ts';
import { connectDevice } from './device-connection.ts';
import { cpuMicroseconds } from './measured-hub.ts';
import { type Broker, FLOOR, startFloor, startHub } from './peers.ts';
import type { Probe, Runner } from './probe.ts';
import { type PerformanceTarget, type Result, SECONDS_MAX } from './scenario.ts';

const DEVICES = 200;
/** Keeps a packet below 128 bytes, which the floor requires. */
const PAYLOAD = Buffer.alloc(100, 'x');
/** Stands for the hours after which V8 has optimized the path of a message. */
const WARM_UP = { perSecond: 4000, seconds: 5 };
const TIMEOUT_MS = 30_000;
const SLEEP_CELL = new Int32Array(new SharedArrayBuffer(4));

export const lowRateScenarios: readonly Probe[] = [
  steadyProbe('idle, 200 devices connected', 0, { metric: 'cpuPercent', atMost: 0.3 }),
  steadyProbe('100 messages/s', 100, { metric: 'cpuPercent', against: FLOOR, atMost: 1.8 }),
  steadyProbe('2,000 messages/s', 2000, { metric: 'cpuPercent', against: FLOOR, atMost: 1.25 }),
];

function steadyProbe(name: string, perSecond: number, target: PerformanceTarget): Probe {
  return {
    name,
    metric: 'cpuPercent',
    targets: [target],
    skipsWarmUp: true,
    async open(bench) {
      const brokers = [await startHub(join(bench.directory, 'hub'))];
      const close = async (): Promise<void> => {
        for (const broker of brokers) await broker.stop();
      };
      try {
        for (const peer of await bench.peers('mosquitto')) brokers.push(await peer.start(bench.directory));
        if (bench.hasBaselines) brokers.push(await startFloor('mqtt', bench.directory));
        const runners: Record<string, Runner> = {};
        for (const broker of brokers) {
          const run = await connectSite(broker);
          if (perSecond > 0) await run(WARM_UP.perSecond, WARM_UP.seconds * bench.scale);
          runners[broker.name] = () => run(perSecond, SECONDS_MAX * bench.scale);
        }
        return { runners, close };
      } catch (error) {
        await close();
        throw error;
      }
    },
  };
}

/** Connects the clients, which the broker disconnects when it stops. Returns a function that runs the load. */
async function connectSite(broker: Broker): Promise<(perSecond: number, seconds: number) => Promise<Result>> {
  const devices: Socket[] = [];
  while (devices.length < DEVICES) devices.push(await connectClient(broker, `device-${devices.length}`));
  const subscriber = await connectClient(broker, 'subscriber');
  subscriber.write(
    mqttPacket.generate({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'site/#', qos: 0 }] }),
  );
  await once(subscriber, 'data');
  let [sentCount, deliveredCount] = [0, 0];
  const parser = mqttPacket.parser().on('packet', () => deliveredCount++);
  subscriber.on('data', (bytes: Buffer) => parser.parse(bytes));
  const random = seededRandom(1);
  const publish = (): void => {
    const device = sentCount % DEVICES;
    const messageId = (sentCount++ % 65_535) + 1;
    const topic = `site/${device}/power`;
    devices[device]!.write(
      mqttPacket.generate({
        cmd: 'publish',
        topic,
        payload: PAYLOAD,
        qos: 1,
        messageId,
        dup: false,
        retain: false,
      }),
    );
  };
  return async (perSecond, seconds) => {
    const [startMs, cpuBefore, sentBefore] = [performance.now(), cpuMicroseconds(broker.pid), sentCount];
    const endMs = startMs + seconds * 1000;
    const nextGapMs = (): number => (-Math.log(1 - random()) * 1000) / perSecond;
    for (let dueMs = startMs + nextGapMs(); dueMs < endMs; dueMs += nextGapMs()) {
      // A timer has a resolution of one millisecond, which would send the messages in groups.
      Atomics.wait(SLEEP_CELL, 0, 0, dueMs - performance.now());
      publish();
      await nextTurn();
    }
    await delay(Math.max(0, endMs - performance.now()));
    while (deliveredCount < sentCount) {
      if (performance.now() > endMs + TIMEOUT_MS)
        throw new Error(`${broker.name} delivered ${deliveredCount} of ${sentCount} messages`);
      await delay(1);
    }
    const brokerCpuSeconds = (cpuMicroseconds(broker.pid) - cpuBefore) / 1e6;
    const cpuPercent = (100 * brokerCpuSeconds) / ((performance.now() - startMs) / 1000);
    return perSecond === 0
      ? { cpuPercent }
      : { cpuPercent, brokerCpuSeconds, records: sentCount - sentBefore };
  };
}

async function connectClient({ name, mqttPort }: Broker, clientId: string): Promise<Socket> {
  const open = (): Socket => connect({ host: '127.0.0.1', port: mqttPort!, noDelay: true });
  const packet = mqttPacket.generate({ cmd: 'connect', clientId, keepalive: 0 });
  const socket = await connectDevice(open, packet, performance.now() + TIMEOUT_MS);
  if (socket === undefined) throw new Error(`${name} did not accept ${clientId}`);
  return socket.resume();
}
