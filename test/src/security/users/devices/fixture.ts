// A directory with a fleet's configuration and certificates, its commands, and devices that connect over TLS.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from 'node:tls';
import type { IConnectPacket } from 'mqtt-packet';
import { onTestFinished } from 'vitest';
import { runCommandLine } from '../../../../../src/cli/program.ts';
import type { CliIo } from '../../../../../src/cli/terminal/cli-io.ts';
import { temporaryDirectory } from '../../../../helpers/hub-process.ts';
import { connectPacket } from '../../../../helpers/mqtt-operations.ts';
import { certify } from '../../../../helpers/pki.ts';
import { RawMqtt } from '../../../../helpers/raw-mqtt.ts';
import { credentials, listener } from '../../../../protocols/mqtt/server/security/fixture.ts';

export const DEVICE_KEYS = 'mark_devices = true\ndevice_password_hash = "sha-512"';

/** The rules apply to every user, so only the login keeps a removed device out. */
export const fleetToml = (security = DEVICE_KEYS): string => `
server.data_dir = "data"
log.format = "json"
topics.state_partitions = 2
${listener('mqtt', 'auth = ["plain", "mtls"]\ntls = { cert = "hub.pem", key = "hub.key", ca = "ca.pem" }')}
${listener('http', 'auth = ["plain"]', 'http')}
[[topic]]
name = "readings"
[[user]]
name = "admin"
password = "admin"
role = "admin"
[[access]]
user = "*"
allow = ["read", "write"]
mqtt = "#"
[security]
${security}
`;

export async function createSite() {
  const directory = temporaryDirectory();
  const read = (name: string) => readFileSync(join(directory.path, name), 'utf8');
  const write = (name: string, text: string) => writeFileSync(join(directory.path, name), text);
  const issuer = await certify('ca');
  const hub = await certify('localhost', { issuer });
  write('ca.pem', issuer.cert);
  write('hub.pem', hub.cert);
  write('hub.key', hub.key);
  const ports = { adminPort: 0, mqttPort: 0 };

  async function polylog(command: string, overrides: Partial<CliIo> = {}) {
    let output = '';
    const out = (text: string | Buffer) => {
      output += text;
    };
    const code = await runCommandLine(command.split(' '), {
      environment: {
        POLYLOG_ADMIN: `127.0.0.1:${ports.adminPort}`,
        POLYLOG_USER: 'admin',
        POLYLOG_PASSWORD: 'admin',
      },
      workingDirectory: directory.path,
      out,
      err: out,
      write: async (text) => {
        out(text);
        return true;
      },
      ...overrides,
    });
    return { code, output };
  }

  async function succeed(command: string): Promise<string> {
    const { code, output } = await polylog(command);
    if (code !== 0) throw new Error(`polylog ${command}: ${output}`);
    return output;
  }

  const passwordOf = (name: string) =>
    new RegExp(`^${name},${name},([^,]*)`, 'm').exec(read('devices.csv'))![1]!;

  async function http(path: string, body?: object, login = 'admin:admin') {
    const response = await fetch(`http://127.0.0.1:${ports.adminPort}/api/v1/${path}`, {
      ...(body && { method: 'POST', body: JSON.stringify(body) }),
      headers: { 'content-type': 'application/json', authorization: `Basic ${btoa(login)}` },
    });
    return { status: response.status, body: await response.json() };
  }

  /** An empty password selects a certificate. */
  async function logIn(name: string, password = passwordOf(name), fields: Partial<IConnectPacket> = {}) {
    const identity = password === '' ? await certify(name, { issuer }) : undefined;
    const tls = {
      ca: issuer.cert,
      cert: identity?.cert,
      key: identity?.key,
      checkServerIdentity: () => undefined,
    };
    const client = new RawMqtt(connect(ports.mqttPort, '127.0.0.1', tls), 5);
    onTestFinished(() => void client.socket.destroy());
    client.version = 5;
    client.send(
      connectPacket(5, { clientId: name, ...(password && credentials(name, password)), ...fields }),
    );
    return Object.assign(client, { connack: await client.expect('connack') });
  }

  const accepts = async (name: string, password?: string) =>
    (await logIn(name, password)).connack.reasonCode === 0;
  const stateOf = async (name: string) =>
    JSON.parse(await succeed(`devices logins --search ${name} -o json`));
  return { directory, ports, read, write, polylog, succeed, http, passwordOf, logIn, accepts, stateOf };
}
