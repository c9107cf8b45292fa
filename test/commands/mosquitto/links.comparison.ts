// Broken links and waits beyond `mqtt.keep_commands`, in the cases where the hub must deliver exactly what Mosquitto does.
import { setTimeout } from 'node:timers/promises';
import { aroundAll, describe, expect, test } from 'vitest';
import { OWN_PROGRAM } from '../../helpers/hub-process.ts';
import { connectPacket, subscribe } from '../../helpers/mqtt-operations.ts';
import { RawMqtt } from '../../helpers/raw-mqtt.ts';
import { SeededRandom } from '../../simulation/random.ts';
import { modelSeeds } from '../model.ts';
import { type Broker, type Brokers, FLEETS, withBrokers } from './brokers.ts';
import { Client } from './clients.ts';

/** Ends the lifetime and a short expiry, which Mosquitto counts in whole seconds. */
const WAIT_MS = 2500;
const SHORT_EXPIRY_S = 1;
const STALL_MS = 20_000;
const ROUNDS = 6;

/**
 * Returns the payloads of each connection, which acknowledges only the first few. It sets no Receive Maximum, because
 * Mosquitto 2.0.11 then reorders its queue and stalls.
 */
async function play(broker: Broker, seed: number): Promise<string[][]> {
  const random = new SeededRandom(seed);
  const login = await broker.addClient(`relay-${seed}`, true);
  const backend = await Client.connect(broker, 5, broker.backend);
  const root = `${broker.fleet.commands}/${login.clientId}`;
  let count = 0;
  const publish = async (messageExpiryInterval?: number) => {
    const [topic, qos] = [`${root}/${random.pick(['a', 'a', 'b'])}`, random.pick([1, 2] as const)];
    const properties = messageExpiryInterval ? { messageExpiryInterval } : {};
    await backend.publish([{ topic, payload: `${++count}`, qos, retain: false, properties }]);
  };
  const connect = async (clean: boolean, acknowledgedMax = Number.POSITIVE_INFINITY) => {
    const device = new RawMqtt(await broker.open(), 5);
    device.version = 5;
    device.socket.setTimeout(STALL_MS, () => device.socket.destroy());
    const properties = { sessionExpiryInterval: 3600 };
    device.send(connectPacket(5, { ...login, clean, properties }));
    if (!(await device.expect('connack')).sessionPresent) await subscribe(device, `${root}/#`);
    await publish();
    const payloads: string[] = [];
    while (payloads.at(-1) !== `${count}`) {
      const { payload, messageId } = await device.expect('publish');
      if (payloads.push(`${payload}`) <= acknowledgedMax) device.send({ cmd: 'puback', messageId });
    }
    device.send({ cmd: 'pingreq' });
    await device.expect('pingresp');
    // No DISCONNECT. The broker closes its side once it has noticed.
    device.socket.end();
    expect(await device.end()).toEqual([]);
    return payloads;
  };
  const connections = [await connect(false)];
  for (let round = 1; round <= ROUNDS; round++) {
    const waits = random.chance(0.4);
    for (let left = random.below(6); left > 0; left--)
      await publish(random.pick([undefined, 3600, waits ? SHORT_EXPIRY_S : undefined]));
    if (waits) await setTimeout(WAIT_MS);
    connections.push(await connect(false, round < ROUNDS ? random.below(4) : undefined));
  }
  // After the lifetime, a clean start loses a command, as it does with Mosquitto.
  await publish();
  await setTimeout(WAIT_MS);
  connections.push(await connect(true));
  await backend.disconnect();
  return connections;
}

describe.each([
  ['one node', OWN_PROGRAM],
  ['three nodes', undefined],
])('on %s', (_, program) => {
  let brokers: Brokers;
  aroundAll((runTests) =>
    withBrokers(program, { ...FLEETS.default, keepCommands: '"1s"' }, (started) => {
      brokers = started;
      return runTests();
    }),
  );

  test.each(modelSeeds(8))('a persistent device gets what Mosquitto gives it, with seed %i', async (seed) => {
    const [hub, mosquitto] = await Promise.all([play(brokers.hub, seed), play(brokers.mosquitto, seed)]);
    expect(hub).toEqual(mosquitto);
  });
});
