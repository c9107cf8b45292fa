// Release 0.9.0 refuses `mqtt.command_lifetime`. Without the key, it works beside nodes that have it, and after them.
import { parse, stringify } from 'smol-toml';
import { expect, onTestFinished, test } from 'vitest';
import { expectCommands, loginOf, tomlOf } from '../end-to-end/added-fleet.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { connect, subscribe } from '../helpers/mqtt-operations.ts';
import { until } from '../helpers/wait.ts';
import { releasedProgram } from '../release/released-program.ts';
import type { HubNode } from './harness/hub-node.ts';
import { LONG_LEASES, ProcessCluster } from './harness/process-cluster.ts';
import { editConfig, startSingleNode } from './harness/released-fleet.ts';

const RELEASE = '02658e27';
const KEY = 'command_lifetime = "1s"\n';

test.each([1, 3])(
  'on %i node(s), only an upgraded node applies the lifetime',
  { timeout: 600_000 },
  async (nodes) => {
    const released = await releasedProgram(RELEASE);
    const { listener, ...tables } = parse(tomlOf('keep_commands = true'));
    const settings = {
      listeners: { kafka: { anonymous: true }, http: { auth: ['plain'] }, mqtt: { auth: ['plain'] } },
      toml: `${stringify({ ...tables, topics: { partitions: 1, state_partitions: 1 } })}\n`,
      login: 'admin:secret',
      program: released,
    };
    const directory = temporaryDirectory();
    onTestFinished(directory.remove);
    const site =
      nodes === 1
        ? await startSingleNode(settings, directory.path)
        : await ProcessCluster.start({ ...settings, nodes, etcdMembers: 1, cluster: LONG_LEASES });
    onTestFinished(() => site.stop());
    const [hub, ...others] = site.hubs as HubNode[];
    const send = (id: string, expirySeconds?: number) =>
      until(`${id} is stored`, () =>
        hub.request('POST', '/api/v1/commands', { to: 'pump', id, payload: id, expirySeconds }),
      );
    const untilState = (id: string, state: string) =>
      until(`${id} is ${state}`, async () =>
        expect(await hub.request('GET', `/api/v1/commands/${id}?to=pump`)).toMatchObject({ state }),
      );
    const expectWakeUp = async (node: HubNode, id: string) => {
      const device = await until('the device connects', () =>
        connect(node.port('mqtt'), { ...loginOf('pump'), clean: true }, 4),
      );
      await subscribe(device, 'commands/pump/#');
      await expectCommands(device, id);
      device.send({ cmd: 'disconnect' });
      expect(await device.end()).toEqual([]);
      await untilState(id, 'delivered');
    };
    await hub.request('POST', '/api/v1/device-logins:add', {
      devices: [{ name: 'pump', password: 'secret' }],
    });
    await send('before-upgrade');

    await hub.stop('SIGTERM');
    editConfig(hub, (text) => text.replace('[mqtt]\n', `[mqtt]\n${KEY}`));
    const refusal = await hub.command('start');
    expect(refusal.code).not.toBe(0);
    expect(`${refusal.stderr}`).toMatch(/polylog\.toml:\d+: mqtt\.command_lifetime: unknown key/);
    hub.upgrade();
    await site.recover();
    await untilState('before-upgrade', 'dropped');
    await send('own-expiry', 3600);
    await expectWakeUp(hub, 'own-expiry');

    for (const node of others) {
      const id = `late-on-${node.nodeId}`;
      await send(id);
      await untilState(id, 'dropped');
      await expectWakeUp(node, id);
    }

    await send('before-downgrade');
    await untilState('before-downgrade', 'dropped');
    await hub.stop('SIGTERM');
    editConfig(hub, (text) => text.replace(KEY, ''));
    hub.upgrade(released);
    await site.recover();
    await expectWakeUp(hub, 'before-downgrade');
  },
);
