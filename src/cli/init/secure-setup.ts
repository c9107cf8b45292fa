// Generates the files and client commands of `polylog init --secure`.
import { randomBytes } from 'node:crypto';
import { formatAddress, isLoopback } from '../../config/address.ts';
import { CONFIG_DIR_VARIABLE } from '../../config/interpolation.ts';
import { hashPassword } from '../../security/users/hashing.ts';
import { type Fleet, fleetInstructions, fleetMqttSettings, fleetTables } from './fleet.ts';
import { createLocalCa, type KeyType, serverRequest } from './local-ca.ts';
import { RECEIPTS_SETTING } from './profiles.ts';

export interface NewFile {
  readonly name: string;
  readonly content: string | Buffer;
  readonly purpose: string;
  readonly isSecret?: true;
}

export interface Setup {
  readonly files: readonly NewFile[];
  readonly instructions: string;
}

export const PORTS = { kafka: 9093, mqtt: 8883, 'mqtt-ws': 8084, http: 9643 } as const;
export const LOOPBACK_NAMES = ['localhost', '127.0.0.1', '::1'];
const PASSWORD_BYTES = 16;
const FLEET_TIMEOUT_SETTING = `# A cellular modem can need half a minute for its TLS handshake, and then again for CONNECT.
connect_timeout = "60s"
`;
const EXAMPLE_RULE = `# Users without a role can do nothing until a rule allows it:
# [[access]]
# user = "*"
# allow = ["read", "write"]
# mqtt = "devices/{user}/#"
`;

/**
 * @param hosts names under which remote clients reach the hub; without any, it listens on loopback
 * @param storageSections TOML tables to include, each followed by an empty line
 * @param fleet undefined for a hub without a fleet
 */
export async function secureSetup(
  hosts: readonly string[],
  keyType: KeyType,
  storageSections: string,
  fleet: Fleet | undefined,
): Promise<Setup> {
  const names = [...new Set([...hosts, ...LOOPBACK_NAMES])];
  const ca = await createLocalCa(Date.now(), keyType);
  const hubKeyPair = await ca.issue(serverRequest(names));
  const password = randomBytes(PASSWORD_BYTES).toString('hex');
  const remoteHosts = hosts.filter((host) => !isLoopback(host));
  const backendPassword = randomBytes(PASSWORD_BYTES).toString('hex');
  const fleetText = fleet && {
    mqtt: fleetMqttSettings(fleet.templates, fleet),
    tables: fleetTables(await hashPassword(backendPassword), fleet.templates, fleet.layout),
  };
  const publicHost = remoteHosts[0] ?? hosts[0];
  const config = configText(
    publicHost,
    remoteHosts,
    await hashPassword(password),
    storageSections,
    fleetText,
  );
  const host = remoteHosts[0] ?? '127.0.0.1';
  return {
    files: [
      { name: 'polylog.toml', content: config, purpose: 'configuration', isSecret: true },
      { name: 'ca.pem', content: ca.cert, purpose: 'CA certificate; give it to every client' },
      {
        name: 'ca.key',
        content: ca.key,
        purpose: 'CA key, needed only to sign certificates; keep it offline',
        isSecret: true,
      },
      { name: 'hub.pem', content: hubKeyPair.cert, purpose: `certificate for ${names.join(', ')}` },
      { name: 'hub.key', content: hubKeyPair.key, purpose: 'key of hub.pem', isSecret: true },
      passwordFile('admin', password),
      ...(fleet ? [passwordFile('backend', backendPassword)] : []),
    ],
    instructions: `${fleet ? fleetInstructions(fleet) : clientCommands(host)}
The dashboard is at https://${formatAddress({ host, port: PORTS.http })}/. A browser warns about its certificate until it trusts ca.pem.
To run this directory as a service or in a container, see docs/operations/deployment.md.
`,
  };
}

function passwordFile(user: string, password: string): NewFile {
  return {
    name: `${user}.password`,
    content: `${password}\n`,
    purpose: `password of the user "${user}"`,
    isSecret: true,
  };
}

/** A TOML string that names a file in the configuration's directory, wherever that directory is moved. */
export function besideConfig(name: string): string {
  return `"\${${CONFIG_DIR_VARIABLE}}/${name}"`;
}

function configText(
  publicHost: string | undefined,
  remoteHosts: readonly string[],
  passwordHash: string,
  storageSections: string,
  fleet: { readonly mqtt: string; readonly tables: string } | undefined,
): string {
  const [advertisedHost] = remoteHosts;
  const wildcard = remoteHosts.some((name) => name.includes(':')) ? '::' : '0.0.0.0';
  const host = advertisedHost === undefined ? '127.0.0.1' : wildcard;
  const listener = (name: string, protocol: keyof typeof PORTS) => `[[listener]]
name = "${name}"
protocol = "${protocol}"
bind = "${formatAddress({ host, port: PORTS[protocol] })}"
tls = { cert = ${besideConfig('hub.pem')}, key = ${besideConfig('hub.key')} }
auth = ${protocol === 'http' ? '["plain"]' : '["scram-sha-256", "scram-sha-512", "plain"]'}`;
  return `# Validate changes with \`polylog check\` and apply them with \`polylog reload\`. See docs/operations/security.md.
# ${CONFIG_DIR_VARIABLE} stands for the directory of this file.

[server]
# Relative to the working directory.
data_dir = "data"
${publicHost === undefined ? '' : `# The address in the rows of \`polylog devices add\`.\npublic_host = "${publicHost}"\n`}
${listener('kafka', 'kafka')}
${advertisedHost === undefined ? '' : `advertised = "${formatAddress({ host: advertisedHost, port: PORTS.kafka })}"\n`}
${listener('mqtt', 'mqtt')}

${listener('mqtt-ws', 'mqtt-ws')}

${listener('admin', 'http')}

# The default address of the polylog command and of local health checks.
[[listener]]
name = "local"
protocol = "http"
bind = "127.0.0.1:9640"
auth = ["plain"]

${storageSections}[mqtt]
${RECEIPTS_SETTING}${fleet === undefined ? '' : fleet.mqtt + FLEET_TIMEOUT_SETTING}
[[user]]
name = "admin"
role = "admin"
password_hash = "${passwordHash}"

${fleet?.tables ?? EXAMPLE_RULE}`;
}

/** The commands read the password from its file, which keeps it out of logs and the shell history. */
function clientCommands(host: string): string {
  const password = '"$(cat admin.password)"';
  const address = (port: number) => formatAddress({ host, port });
  return `Then try these from the same directory:
  mosquitto_pub -h ${host} -p ${PORTS.mqtt} --cafile ca.pem -u admin -P ${password} -q 1 -t hello -m 'hello over TLS'
  kcat -C -b ${address(PORTS.kafka)} -t hello -e -X security.protocol=SASL_SSL -X ssl.ca.location=ca.pem \\
    -X sasl.mechanism=SCRAM-SHA-256 -X sasl.username=admin -X sasl.password=${password}
  POLYLOG_USER=admin POLYLOG_PASSWORD=${password} polylog topics list
  curl --cacert ca.pem -u admin:${password} https://${address(PORTS.http)}/api/v1/topics/hello/offsets
`;
}
