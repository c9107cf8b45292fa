// MQTT clients log in by each mechanism they support and publish once. Every attempt must end with the expected code.
import { equal } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from 'mqtt';
import { createCertificates } from '../helpers/certificates.ts';
import { Child, run } from '../helpers/child.ts';
import { startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { freePort } from '../helpers/ports.ts';
import { createIssuer, passwordOf, ScramClient } from '../protocols/mqtt/server/security/credentials.ts';
import type { InteropCase } from './case.ts';
import { goProgram } from './go-clients.ts';
import { startPythonWithMqtt } from './python.ts';

const USER = 'pump7';
const PASSWORD = passwordOf(USER);
/** MQTT 5 reason codes by MQTT 3 return code. */
const REASON_OF: Readonly<Record<number, number>> = { 4: 0x86, 5: 0x87 };

interface Attempt {
  readonly title: string;
  /** The first failing MQTT 5 reason code of CONNACK or PUBACK, or 0. */
  readonly expected: number;
  readonly scheme: 'mqtt' | 'mqtts' | 'wss';
  readonly port: number;
  readonly version: 4 | 5;
  readonly topic: string;
  readonly method?: string;
  readonly password?: string;
  /** Paths of PEM files. */
  readonly ca: string;
  readonly cert?: string;
  readonly key?: string;
}

interface LoginClient extends Pick<InteropCase, 'name' | 'needs'> {
  supports(attempt: Attempt): boolean;
  logIn(attempt: Attempt): Promise<number>;
}

const clients: readonly LoginClient[] = [
  {
    name: 'mosquitto_pub and mosquitto_sub by password, JWT and certificate',
    needs: ['mosquitto_pub', 'mosquitto_sub'],
    supports: ({ scheme, method }) => scheme === 'mqtts' && method === undefined,
    logIn: logInWithMosquitto,
  },
  {
    name: 'paho-mqtt (Python) by password, JWT and certificate, over TLS and WebSocket',
    needs: ['python-mqtt'],
    supports: ({ scheme, method }) => scheme !== 'mqtt' && method === undefined,
    async logIn(attempt) {
      const script = join(import.meta.dirname, 'clients', 'python-mqtt-login.py');
      const { code, stdout, stderr } = await startPythonWithMqtt(script, [JSON.stringify(attempt)], 30_000)
        .finished;
      equal(code, 0, String(stderr));
      return Number.parseInt(String(stdout), 10);
    },
  },
  {
    name: 'paho.golang by SCRAM, with re-authentication',
    needs: ['go'],
    supports: ({ scheme, method }) => scheme === 'mqtt' && method !== undefined,
    logIn: async ({ port, method = '', password = '' }) =>
      Number.parseInt(String(await run(goProgram('paho-scram'), [`${port}`, method, password])), 10),
  },
  {
    name: 'MQTT.js by password, JWT, certificate and SCRAM, over TLS and WebSocket',
    needs: [],
    supports: ({ scheme }) => scheme !== 'mqtt',
    logIn: logInWithMqttJs,
  },
];

export const mqttSecurity: readonly InteropCase[] = clients.map(({ name, needs, supports, logIn }) => ({
  name: `MQTT security: ${name}`,
  needs,
  async run() {
    const directory = temporaryDirectory();
    const { config, attempts } = await prepare(directory.path);
    const hub = await startHubProcess(directory.path, config, []);
    try {
      for (const attempt of attempts.filter(supports)) {
        const { title, scheme, version, expected } = attempt;
        const code = await logIn(attempt);
        equal(
          REASON_OF[code] ?? code,
          expected,
          `${title}, ${scheme}, protocol level ${version}: got code ${code}`,
        );
      }
    } finally {
      await hub.stop();
      directory.remove();
    }
  },
}));

async function prepare(directory: string): Promise<{ config: string; attempts: Attempt[] }> {
  const certificates = await createCertificates(directory);
  const issuer = await createIssuer(directory);
  const everyVersion = [
    { title: 'password', expected: 0, password: PASSWORD },
    { title: 'JWT', expected: 0, password: await issuer.sign('pump9'), topic: 'plant/pump9/temp' },
    { title: 'JWT of a user with a password', expected: 0x86, password: await issuer.sign(USER) },
    { title: 'certificate', expected: 0, ...(await certificates.client(USER)).files },
    { title: 'wrong password', expected: 0x86, password: 'wrong' },
    { title: 'wrong audience', expected: 0x86, password: await issuer.sign(USER, 'other') },
    { title: 'no credentials', expected: 0x87 },
  ];
  const version5 = [
    { title: 'forbidden topic', expected: 0x87, password: PASSWORD, topic: 'plant/pump8/temp' },
    { title: 'SCRAM-SHA-256', expected: 0, password: PASSWORD, method: 'SCRAM-SHA-256' },
    { title: 'SCRAM-SHA-512', expected: 0, password: PASSWORD, method: 'SCRAM-SHA-512' },
    { title: 'wrong proof', expected: 0x86, password: 'wrong', method: 'SCRAM-SHA-256' },
    { title: 'unknown method', expected: 0x8c, password: PASSWORD, method: 'SCRAM-SHA-1' },
  ];
  let config = `${issuer.toml}
[[user]]
name = "${USER}"
password = "${PASSWORD}"
[[access]]
user = "*"
allow = ["read", "write"]
mqtt = "plant/{user}/#"
`;
  const attempts: Attempt[] = [];
  for (const scheme of ['mqtt', 'mqtts', 'wss'] as const) {
    const port = await freePort();
    config += `[[listener]]
name = "${scheme}"
protocol = "${scheme === 'wss' ? 'mqtt-ws' : 'mqtt'}"
bind = "127.0.0.1:${port}"
auth = ["scram-sha-256", "scram-sha-512"${scheme === 'mqtt' ? '' : ', "plain", "jwt", "mtls"'}]
${scheme === 'mqtt' ? '' : certificates.toml}
`;
    const common = { scheme, port, ca: certificates.caFile, topic: `plant/${USER}/temp` };
    for (const attempt of everyVersion) attempts.push({ ...common, version: 4, ...attempt });
    for (const attempt of [...everyVersion, ...version5])
      attempts.push({ ...common, version: 5, ...attempt });
  }
  return { config, attempts };
}

async function logInWithMosquitto({
  title,
  port,
  version,
  topic,
  password,
  ca,
  cert,
  key,
}: Attempt): Promise<number> {
  const args = [
    '-h',
    '127.0.0.1',
    '-p',
    `${port}`,
    '-V',
    version === 5 ? '5' : '311',
    '--cafile',
    ca,
    '-t',
    topic,
  ];
  if (password !== undefined) args.push('-u', USER, '-P', password);
  if (cert !== undefined && key !== undefined) args.push('--cert', cert, '--key', key);
  const { stdout } = await new Child('mosquitto_pub', [...args, '-d', '-q', '1', '-r', '-m', title]).finished;
  const [, reported] =
    /CONNACK \(([1-9]\d*)\)/.exec(String(stdout)) ?? /PUBACK .*RC:(\d+)/.exec(String(stdout)) ?? [];
  if (reported === '0') equal(String(await run('mosquitto_sub', [...args, '-C', '1', '-N'])), title);
  return Number(reported);
}

async function logInWithMqttJs({
  scheme,
  port,
  version,
  topic,
  method,
  password,
  ca,
  cert,
  key,
}: Attempt): Promise<number> {
  const scram = new ScramClient(method ?? '', USER, password);
  const client = connect(`${scheme}://127.0.0.1:${port}`, {
    protocolVersion: version,
    reconnectPeriod: 0,
    ca: readFileSync(ca),
    ...(cert && key ? { cert: readFileSync(cert), key: readFileSync(key) } : {}),
    ...(method ? { properties: { authenticationMethod: method, authenticationData: scram.first } } : {}),
    ...(password && !method ? { username: USER, password } : {}),
  });
  client.handleAuth = ({ properties }, reply) => {
    const authenticationData = scram.respond(properties?.authenticationData);
    reply(undefined, { cmd: 'auth', reasonCode: 0x18, properties: { ...properties, authenticationData } });
  };
  try {
    await new Promise((resolve, reject) => client.once('connect', resolve).on('error', reject));
    await client.publishAsync(topic, 'x', { qos: 1 });
    return 0;
  } catch (error) {
    const { code } = error as { code?: unknown };
    if (typeof code !== 'number') throw error;
    return code;
  } finally {
    client.end(true);
  }
}
