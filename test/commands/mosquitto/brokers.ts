// The two brokers of the comparison. They serve many scripts, one at a time, because a broadcast reaches every device.
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import type { IConnectPacket } from 'mqtt-packet';
import { Fleet as AddedFleet, tomlOf } from '../../end-to-end/added-fleet.ts';
import { run } from '../../helpers/child.ts';
import { startCluster } from '../../helpers/cluster.ts';
import { startConfiguredHub, temporaryDirectory } from '../../helpers/hub-process.ts';
import { mergeToml } from '../../helpers/merge-toml.ts';
import { LOOPBACK } from '../../helpers/ports.ts';
import { withMosquitto } from '../../interop/mosquitto-broker.ts';

export const FLEETS = {
  default: { init: [], commands: 'commands', broadcasts: 'commands/@all' },
  tasmota: { init: ['--layout', 'tasmota'], commands: 'cmnd', broadcasts: 'cmnd/tasmotas' },
};

export type Fleet = (typeof FLEETS)[keyof typeof FLEETS];
export type Login = Pick<IConnectPacket, 'clientId' | 'username' | 'password'>;

export interface Broker {
  readonly fleet: Fleet;
  readonly backend: Login;
  open(): Promise<Socket>;
  /** Returns the login of a new client, which may read the commands for `name`. */
  addClient(name: string, isAdded: boolean): Promise<Login>;
}

export interface HubBroker extends Broker {
  readonly pid: number;
}

export interface Brokers {
  readonly hub: Broker;
  readonly mosquitto: Broker;
}

/** With an in-flight limit, Mosquitto lets QoS 0 overtake its queue, which would excuse the same in the hub. */
const MOSQUITTO_SETTINGS = 'max_queued_messages 0\nmax_inflight_messages 0';

/** @param program the path of a `polylog` script. Without it, the hub is a cluster of three nodes in this process */
export function withBrokers(
  program: string | undefined,
  fleet: Fleet,
  use: (brokers: Brokers) => Promise<void>,
) {
  return withMosquitto(MOSQUITTO_SETTINGS, ({ port }) => {
    const mosquitto: Broker = {
      fleet,
      backend: { clientId: 'backend' },
      open: () => whenOpen(connect(port, LOOPBACK), 'connect'),
      addClient: async (clientId) => ({ clientId }),
    };
    const useHub = (hub: Broker) => use({ hub, mosquitto });
    return program === undefined ? withCluster(fleet, useHub) : withHub(program, fleet, useHub);
  });
}

export async function withHub<Result>(
  program: string,
  fleet: Fleet,
  use: (hub: HubBroker) => Promise<Result>,
): Promise<Result> {
  const { path: directory, remove } = temporaryDirectory();
  const read = (name: string) => readFileSync(join(directory, name), 'utf8').trim();
  const loginOf = (username: string, clientId: string, password = read(`${username}.password`)) => ({
    clientId,
    username,
    password: Buffer.from(password),
  });
  try {
    await run(process.execPath, [program, 'init', '--fleet', ...fleet.init], { workingDirectory: directory });
    const config = join(directory, 'polylog.toml');
    const text = read('polylog.toml')
      .replace(/127\.0\.0\.1:\d+/g, `${LOOPBACK}:0`)
      .replace('name = "local"', 'name = "http"')
      // The hub still checks the lifetime, but no script can outlast it.
      .replace(/(?<=^keep_commands = ).*$/m, fleet.keepCommands ?? 'true');
    writeFileSync(config, mergeToml(`${text}\n`, 'log.format = "json"'));
    const { mqttPort, adminUrl, pid, kill } = await startConfiguredHub(directory, config, [], program);
    const tls = { host: LOOPBACK, port: mqttPort, servername: 'localhost', ca: read('ca.pem') };
    const hub: HubBroker = {
      pid,
      fleet,
      backend: loginOf('backend', 'backend'),
      open: () => whenOpen(connectTls(tls), 'secureConnect'),
      async addClient(name, isAdded) {
        if (!isAdded) return loginOf('admin', name);
        const password = `the password of ${name}`;
        const response = await fetch(`${adminUrl}/api/v1/device-logins:add`, {
          method: 'POST',
          headers: {
            authorization: `Basic ${btoa(`admin:${read('admin.password')}`)}`,
            'content-type': 'application/json',
          },
          body: JSON.stringify({ devices: [{ name, password }] }),
        });
        const body = await response.text();
        if (!response.ok) throw new Error(`The hub did not add ${name}: ${body}`);
        return loginOf(name, name, password);
      },
    };
    return await use(hub).finally(kill);
  } finally {
    remove();
  }
}

/** Each connection goes to the next node. */
async function withCluster(fleet: Fleet, use: (hub: Broker) => Promise<void>): Promise<void> {
  const cluster = await startCluster({
    toml: `anonymous = true\n${tomlOf(`keep_commands = ${fleet.keepCommands ?? '"1d"'}`)}`,
  });
  const nodes = new AddedFleet(() => cluster.nodes.map(({ broker }) => broker));
  const loginOf = (username: string, clientId: string) => ({
    clientId,
    username,
    password: Buffer.from('secret'),
  });
  await use({
    fleet,
    backend: loginOf('backend', 'backend'),
    open: () => whenOpen(connect(nodes.port('mqtt'), LOOPBACK), 'connect'),
    async addClient(name, isAdded) {
      if (isAdded) await nodes.add(name);
      return loginOf(isAdded ? name : 'admin', name);
    },
  }).finally(() => cluster.stop());
}

async function whenOpen(socket: Socket, event: string): Promise<Socket> {
  await once(socket, event);
  return socket.setNoDelay(true);
}
