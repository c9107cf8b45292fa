// A fleet with the three rules for customers, on one node or in a cluster. Acme has a-1; Borg has b-1 and a-10.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { exportJWK, generateKeyPair, SignJWT } from 'jose';
import type { IClientOptions } from 'mqtt';
import { expect, onTestFinished } from 'vitest';
import { SHARED_VOLUME_SETTINGS, startCluster } from '../../helpers/cluster.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { mqttJsOn } from '../../helpers/mqtt-clients.ts';
import { startSecureHub } from '../../helpers/secure-hub.ts';
import { eventually } from '../../helpers/wait.ts';
import { captureCommand } from '../cli/run-command.ts';

export const MODES = ['one node', 'replicated', 'shared volume'] as const;
export const ORIGIN = 'https://app.example';
export const PASSWORD = 'correct horse battery';
export type Fleet = Awaited<ReturnType<typeof openFleet>>;

const keys = await generateKeyPair('ES256');
const AUTH = 'auth = ["plain", "jwt"]';
const listener = (name: string) =>
  `[[listener]]\nname = "${name}"\nprotocol = "${name}"\nbind = "127.0.0.1:0"\n${AUTH}\n`;
export const rule = (user: string, allow: string, mqtt: string) =>
  `[[access]]\nuser = "${user}"\nallow = ["${allow}"]\nmqtt = "${mqtt}"\n`;

export const tokenOf = (claims: object, expiry = '1h'): Promise<string> =>
  new SignJWT({ iss: 'idp', aud: 'hub', ...claims })
    .setExpirationTime(expiry)
    .setProtectedHeader({ alg: 'ES256' })
    .sign(keys.privateKey);

export const jwksText = async (): Promise<string> =>
  JSON.stringify({ keys: [await exportJWK(keys.publicKey)] });

const fleetToml = (jwksFile: string, mqtt = '') => `${listener('mqtt')}
[mqtt]
receipts_topic = "receipts"
last_values = true
delayed_publish = true
${mqtt}
[security]
mark_devices = true
jwt = { issuer = "idp", audience = "hub", jwks_file = ${JSON.stringify(jwksFile)}, customer_claim = "org" }
[[user]]
name = "admin"
role = "admin"
password = "${PASSWORD}"
${['readings', 'status', 'commands'].map((name) => `[[topic]]\nname = "${name}"\n`).join('')}
${rule('@devices', 'write', 'readings/{user}/#')}${rule('@devices', 'write', 'status/{user}/#')}
${rule('@devices', 'read', 'commands/{user}/#')}${rule('@devices', 'read', 'commands/@all/#')}
${rule('*', 'read', 'readings/{device}/#')}${rule('*', 'read', 'status/{device}/#')}
${rule('*', 'write', 'commands/{device}/#')}`;

interface FleetOptions {
  readonly toml?: string;
  /** Further keys of `[mqtt]`. */
  readonly mqtt?: string;
  /** On one node, a directory whose `data` is the data directory. */
  readonly directory?: string;
}

async function startNodes(mode: (typeof MODES)[number], toml: string, directory: string) {
  if (mode === 'one node') {
    const text = `server.data_dir = "data"\n${listener('http')}origins = ["${ORIGIN}"]\n${listener('kafka')}${toml}`;
    const { broker, logged, port, stop } = await startSecureHub(text, { directory });
    const adminUrl = `http://127.0.0.1:${port('http')}`;
    const node = { broker, logged, adminUrl, mqttPort: port('mqtt'), kafkaPort: port('kafka') };
    return { nodes: [node, node, node], stop, cluster: undefined };
  }
  const settings = [
    'listener.http.auth=plain,jwt',
    `listener.http.origins=${ORIGIN}`,
    ...(mode === 'replicated' ? [] : SHARED_VOLUME_SETTINGS),
  ];
  const cluster = await startCluster({ toml: `${AUTH}\n${toml}`, settings });
  return { nodes: cluster.nodes, stop: () => cluster.stop(), cluster };
}

/** In a cluster, devices use the first node, customers the second, and the administrator the third. */
export async function openFleet(mode: (typeof MODES)[number], options: FleetOptions = {}) {
  const temporary = temporaryDirectory();
  const { toml = '', directory = temporary.path } = options;
  const jwksFile = join(directory, 'jwks.json');
  writeFileSync(jwksFile, await jwksText());
  const {
    nodes,
    cluster,
    stop: stopNodes,
  } = await startNodes(mode, fleetToml(jwksFile, options.mqtt) + toml, directory);
  let stopped: Promise<void> | undefined;
  const stop = () => (stopped ??= stopNodes());
  onTestFinished(() => stop().then(temporary.remove));

  async function connect(port: number, login: IClientOptions) {
    const client = await mqttJsOn(port, 5, login);
    onTestFinished(() => void client.end(true));
    const received: string[] = [];
    client.on('message', (topic, payload) => received.push(`${topic} ${payload}`));
    const receives = (text: string) => eventually(() => expect(received).toContain(text));
    return Object.assign(client, { received, receives });
  }

  async function call(url: string, authorization: string, path: string, body?: object) {
    const response = await fetch(`${url}${path.startsWith('/') ? path : `/api/v1/${path}`}`, {
      headers: { authorization, ...(body && { 'content-type': 'application/json' }) },
      ...(body && { method: 'POST', body: JSON.stringify(body) }),
    });
    return { status: response.status, body: await response.json() };
  }

  const api = (path: string, body?: object) =>
    call(nodes[2].adminUrl, `Basic ${btoa(`admin:${PASSWORD}`)}`, path, body);
  const environment = { POLYLOG_ADMIN: nodes[2].adminUrl, POLYLOG_USER: 'admin', POLYLOG_PASSWORD: PASSWORD };
  return {
    nodes,
    cluster,
    directory,
    stop,
    api,
    polylog: (command: string) => captureCommand(command, '', { workingDirectory: directory, environment }),
    add: (names: string[], leftovers?: 'keep' | 'delete') =>
      api('device-logins:add', { devices: names.map((name) => ({ name, password: PASSWORD })), leftovers }),
    device: (name: string, login: IClientOptions = {}) =>
      connect(nodes[0].mqttPort, { clientId: name, username: name, password: PASSWORD, ...login }),

    /** Waits until a restored hub has repeated the later moves and erasures. */
    settled: () =>
      eventually(() => expect(nodes[0].broker.hub.users.deviceLogins.customers.unsettled()).toEqual([])),

    async customers(): Promise<Record<string, string>> {
      const { items } = (await api('device-logins')).body;
      return Object.fromEntries(items.flatMap(({ name, customer }) => (customer ? [[name, customer]] : [])));
    },

    async person(org: string, sub = 'ann') {
      const token = await tokenOf({ org, sub });
      return {
        token,
        api: (path: string, body?: object) => call(nodes[1].adminUrl, `Bearer ${token}`, path, body),
        connect: (login: IClientOptions = {}) =>
          connect(nodes[1].mqttPort, { username: `${org}/${sub}`, password: token, ...login }),
      };
    },
  };
}

export async function startFleet(mode: (typeof MODES)[number], options?: FleetOptions): Promise<Fleet> {
  const fleet = await openFleet(mode, options);
  await fleet.add(['a-1', 'b-1', 'a-10']);
  for (const command of ['a-1 --customer acme', 'b-1 a-10 --customer borg'])
    expect(await fleet.polylog(`devices assign ${command}`)).toMatchObject({ err: '', exitCode: 0 });
  return fleet;
}
