// The clients of the `habits` suite. All messages have QoS 1.
import { inParallel, MqttConnection, publishAll, publishesOf } from './mqtt-work.ts';

/** Prepares a new broker, and returns the work to measure, which consists of `count` operations. */
export type Habit = (port: number, count: number) => Promise<() => Promise<void>>;

const READING = Buffer.alloc(70, 'x');
const PERSISTENT = { expirySeconds: 86_400, resumesSession: true };
const CONCURRENT_DEVICES = 50;
const CONCURRENT_CALLERS = 20;
const COMMANDS_IN_FLIGHT = 100;
/** A prime above every count, so that its multiples visit each device once, in another order than the commands. */
const WAKE_STRIDE = 15_485_863;

/** Each device has a stored session and one queued command. */
export const sleepers: Habit = async (port, count) => {
  const wakeAll = (commands: number) =>
    inParallel(count, CONCURRENT_DEVICES, async (index) => {
      const clientId = `sensor-${(index * WAKE_STRIDE) % count}`;
      const willTopic = `site/${clientId}/status`;
      const device = await MqttConnection.open(port, { clientId, willTopic, ...PERSISTENT });
      await device.subscribe([`site/${clientId}/commands/#`]);
      await device.publish(`site/${clientId}/reading`, READING);
      await device.whenReceived(commands);
      await device.disconnect();
    });
  await wakeAll(0);
  const backend = await MqttConnection.open(port, { clientId: 'backend' });
  const commands = publishesOf(count, (index) => `site/sensor-${index}/commands/set`, READING.length);
  await publishAll({ publishers: [backend], subscribers: [] }, commands, COMMANDS_IN_FLIGHT);
  return () => wakeAll(1);
};

/** Every message comes from a new client ID with a clean session. */
export const oneShot: Habit = async (port, count) => {
  const backend = await MqttConnection.open(port, { clientId: 'backend' });
  await backend.subscribe(['site/#']);
  return async () => {
    await inParallel(count, CONCURRENT_CALLERS, async (index) => {
      const script = await MqttConnection.open(port, { clientId: `script-${index}` });
      await script.publish(`site/meter-${index % 100}/reading`, READING);
      await script.disconnect();
    });
    await backend.whenReceived(count);
  };
};

/** A caller with a persistent session subscribes to a new topic, gets its response there, and unsubscribes. */
export const requests: Habit = async (port, count) => {
  const idlePairs = await Promise.all(
    Array.from({ length: CONCURRENT_CALLERS }, async (_, index) => {
      const caller = await MqttConnection.open(port, { clientId: `caller-${index}`, ...PERSISTENT });
      const service = await MqttConnection.open(port, { clientId: `service-${index}` });
      const topic = `site/service-${index}`;
      await service.subscribe([topic]);
      return { caller, service, topic };
    }),
  );
  return () =>
    inParallel(count, CONCURRENT_CALLERS, async (index) => {
      const pair = idlePairs.pop()!;
      const { caller, service, topic } = pair;
      const responseTopic = `${topic}/responses/${index}`;
      const sequence = caller.received + 1;
      await caller.subscribe([responseTopic]);
      await caller.publish(topic, Buffer.from(responseTopic));
      await service.whenReceived(sequence);
      await service.publish(responseTopic, READING);
      await caller.whenReceived(sequence);
      await caller.unsubscribe(responseTopic);
      idlePairs.push(pair);
    });
};

/** The first level of a device's topics is its own name, so its first message creates a Kafka topic. */
export const ownRoot: Habit = async (port, count) => {
  const backend = await MqttConnection.open(port, { clientId: 'backend', ...PERSISTENT });
  await backend.subscribe(['+/status']);
  return async () => {
    await inParallel(count, CONCURRENT_DEVICES, async (index) => {
      const clientId = `plug-${index}`;
      const device = await MqttConnection.open(port, { clientId, ...PERSISTENT });
      await device.subscribe([`${clientId}/commands`]);
      await device.publish(`${clientId}/status`, Buffer.from('online'), { retain: true });
    });
    await backend.whenReceived(count);
  };
};
