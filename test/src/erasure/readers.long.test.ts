// Queues, sinks, bridges and stored sessions that are behind an erasure continue across its gaps.
import { expect, onTestFinished, test } from 'vitest';
import { startHub } from '../../helpers/hub.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { freePort } from '../../helpers/ports.ts';
import { rawMqtt } from '../../helpers/raw-mqtt.ts';
import { SinkEndpoint } from '../../helpers/sink-endpoint.ts';
import { eventually } from '../../helpers/wait.ts';
import { MODES, PASSWORD, startFleet } from '../customers/fixture.ts';
import { sinkToml } from '../features/sinks/sink-hub.ts';
import { recordsOf } from './fixture.ts';

const FILTERS = { session: 'readings/#', worker: '$queue/jobs/readings/#' };
const WAIT = { timeoutMs: 15_000, intervalMs: 100 };

test.for(MODES)(
  'every reader gets the remaining records, and has no backlog (%s)',
  { timeout: 180_000 },
  async (mode) => {
    const endpoint = await SinkEndpoint.start();
    onTestFinished(() => endpoint.close());
    endpoint.answer = () => 503;
    const remotePort = await freePort();
    const bridge = `[[bridge]]\nname = "up"\nurl = "mqtt://127.0.0.1:${remotePort}"\nout = ["readings/#"]\nstore_and_forward = true\n`;
    const fleet = await startFleet(mode, {
      toml: sinkToml('lake', endpoint.url, '["readings"]') + bridge,
    });
    const persistent = { clean: false, properties: { sessionExpiryInterval: 3600 } };

    // Both subscribers leave with unacknowledged messages.
    const subscribers = [];
    for (const [clientId, topic] of Object.entries(FILTERS)) {
      const client = await rawMqtt(fleet.nodes[0].mqttPort, 5);
      const properties = { ...persistent.properties, receiveMaximum: 3 };
      const login = { clientId, username: 'admin', password: Buffer.from(PASSWORD) };
      client.send({ cmd: 'connect', protocolVersion: 5, clean: false, properties, ...login });
      await client.expect('connack');
      client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos: 1 }] });
      await client.expect('suback');
      subscribers.push(client);
    }
    const [truck, other] = [await fleet.device('a-1'), await fleet.device('a-10')];
    const kept: string[] = [];
    for (let round = 0; round < 4; round++) {
      for (let sensor = 0; sensor < 8; sensor++) {
        await truck.publishAsync(`readings/a-1/${sensor}`, 'SECRET', { qos: 1 });
        if (round === 0 || round === 3) continue;
        kept.push(`kept-${round}-${sensor}`);
        await other.publishAsync(`readings/a-10/${sensor}`, kept.at(-1)!, { qos: 1 });
      }
    }
    kept.sort();
    for (const client of subscribers) {
      await client.expect('publish');
      client.send({ cmd: 'disconnect' });
      await eventually(() => client.ended);
    }
    await eventually(() => expect(endpoint.requests).not.toEqual([]));

    expect(await fleet.polylog('devices erase a-1 --yes')).toMatchObject({ exitCode: 0 });

    const attempts = endpoint.requests.length;
    await eventually(() => expect(endpoint.requests.length).toBeGreaterThan(attempts + 20));
    endpoint.answer = () => 200;
    const { path, remove } = temporaryDirectory();
    const remote = await startHub(path, '', {}, [`listener.mqtt.bind=127.0.0.1:${remotePort}`]);
    onTestFinished(() => remote.stop().then(remove));
    const resumed = { session: [], worker: [] };
    for (const [clientId, payloads] of Object.entries(resumed)) {
      const customHandleAcks = (_topic, payload, _packet, acknowledge) => {
        payloads.push(`${payload}`);
        acknowledge(0);
      };
      await fleet.device('admin', { clientId, ...persistent, customHandleAcks });
    }
    const state = async () => {
      const bridged = (await recordsOf(remote, ['readings'])).map((record) => record.split(' ').at(-1));
      const received = Object.entries({ ...resumed, sink: endpoint.values, bridge: bridged });
      const get = async (route: string) => (await fleet.api(route)).body;
      return {
        ...Object.fromEntries(received.map(([name, values]) => [name, values.toSorted()])),
        sessionState: await get('consumers/mqtt/session'),
        queues: (await get('queues')).items,
        sinks: (await get('sinks')).items,
        bridges: (await get('mqtt/bridges')).items,
      };
    };
    await eventually(
      async () =>
        expect(await state()).toMatchObject({
          ...{ session: kept, worker: kept, sink: kept, bridge: kept },
          sessionState: { lag: 0, queued: 0 },
          queues: [{ backlog: 0, inFlight: 0, waiting: 0, givenUp: 0, problem: null }],
          sinks: [{ lag: 0 }],
          bridges: [{ lag: 0 }],
        }),
      WAIT,
    );
  },
);
