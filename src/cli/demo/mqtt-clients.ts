// The demo's MQTT clients: sensors, a device that flaps, an offline device, and a queue's producer and workers.
import { setTimeout as sleep } from 'node:timers/promises';
import { connectAsync, type IClientOptions, type MqttClient } from 'mqtt';
import { FLAPPING_SENSOR, SENSORS, type Sensor } from './readings.ts';

/** A simulated client. The signal aborts when the demo stops, and after the returned promise settles. */
export type Actor = (signal: AbortSignal) => Promise<void>;

export const QUEUE = 'reports';
const REPORT_INTERVAL_MS = 4000;
const JOB_INTERVAL_MS = 2000;
const JOB_DURATION_MS = 3000;
/** A device counts as flapping after three lost connections, so the first ones are short. */
const QUICK_FLAPS = 3;
const FLAP_INTERVAL_MS = 8000;
const VALVE_TOPIC = 'commands/7/valve';
const BAD_JOB = '{"report":"shift","boiler":99}';
const UNSPECIFIED_ERROR = 0x80;

export function mqttActors(url: string): Actor[] {
  return [
    ...SENSORS.map(
      (sensor): Actor =>
        (signal) =>
          report(url, sensor, signal),
    ),
    (signal) => flap(url, signal),
    (signal) => control(url, signal),
    ...[1, 2].map(
      (number): Actor =>
        (signal) =>
          work(url, `report-worker-${number}`, signal),
    ),
  ];
}

async function report(url: string, sensor: Sensor, signal: AbortSignal): Promise<void> {
  const client = await connectSensor(url, sensor, signal);
  await whileConnected(client, REPORT_INTERVAL_MS, signal, () => publishReading(client, sensor));
}

async function flap(url: string, signal: AbortSignal): Promise<void> {
  for (let flaps = 0; ; flaps++) {
    const pauseMs = flaps < QUICK_FLAPS ? 50 : FLAP_INTERVAL_MS;
    const client = await connectSensor(url, FLAPPING_SENSOR, signal);
    publishReading(client, FLAPPING_SENSOR);
    await sleep(pauseMs, undefined, { signal });
    // Closes the socket without DISCONNECT, as a lost radio link does.
    client.end(true);
    await sleep(pauseMs / 2, undefined, { signal });
  }
}

/** Leaves commands for a valve that is offline, some of them delayed, and then submits jobs. */
async function control(url: string, signal: AbortSignal): Promise<void> {
  const properties = { sessionExpiryInterval: 86_400 };
  const valve = await connect(url, { clientId: 'valve-7', clean: false, properties }, signal);
  await valve.subscribeAsync(VALVE_TOPIC, { qos: 1 });
  await valve.endAsync();
  const client = await connect(url, { clientId: 'controller' }, signal);
  for (const [index, command] of ['open', 'close', 'open'].entries()) {
    client.publish(VALVE_TOPIC, command, { qos: 1 });
    client.publish(`$delayed/${(index + 1) * 3600}/${VALVE_TOPIC}`, command, { qos: 1 });
  }
  client.publish('jobs/report', BAD_JOB, { qos: 1 });
  let jobs = 0;
  await whileConnected(client, JOB_INTERVAL_MS, signal, () => {
    client.publish('jobs/report', JSON.stringify({ report: 'shift', boiler: 1 + (jobs++ % 6) }), { qos: 1 });
  });
}

async function work(url: string, clientId: string, signal: AbortSignal): Promise<void> {
  const customHandleAcks: IClientOptions['customHandleAcks'] = (_topic, job, _packet, acknowledge) => {
    if (job.toString() === BAD_JOB) acknowledge(UNSPECIFIED_ERROR);
    else setTimeout(() => client.connected && acknowledge(0), JOB_DURATION_MS).unref();
  };
  const options = { clientId, customHandleAcks, properties: { receiveMaximum: 1 } };
  const client = await connect(url, options, signal);
  await client.subscribeAsync(`$queue/${QUEUE}/jobs/#`, { qos: 1 });
  await whileConnected(client, JOB_INTERVAL_MS, signal, () => {});
}

async function connectSensor(
  url: string,
  { clientId, topic }: Sensor,
  signal: AbortSignal,
): Promise<MqttClient> {
  const status = topic.replace(/[^/]+$/, 'status');
  const will = { topic: status, payload: Buffer.from('offline'), qos: 1, retain: true } as const;
  const client = await connect(url, { clientId, will }, signal);
  client.publish(status, 'online', { qos: 1, retain: true });
  return client;
}

function publishReading(client: MqttClient, sensor: Sensor): void {
  client.publish(sensor.topic, sensor.payload(Date.now(), 0), { qos: 1 });
}

async function connect(url: string, options: IClientOptions, signal: AbortSignal): Promise<MqttClient> {
  const client = await connectAsync(url, { protocolVersion: 5, reconnectPeriod: 0, ...options }, false);
  const end = (): void => void client.end(true);
  signal.addEventListener('abort', end);
  // An error closes the connection, which `whileConnected` reports.
  client.on('error', () => {}).once('close', () => signal.removeEventListener('abort', end));
  if (signal.aborted) end();
  signal.throwIfAborted();
  return client;
}

async function whileConnected(
  client: MqttClient,
  intervalMs: number,
  signal: AbortSignal,
  step: () => void,
): Promise<never> {
  while (client.connected) {
    step();
    await sleep(intervalMs, undefined, { signal });
  }
  throw new Error(`${client.options.clientId} lost its connection`);
}
