// Turns the configuration of a single node into that of one cluster member.
import type { X509Certificate } from 'node:crypto';
import { formatAddress, isLoopback, isWildcard } from '../../../config/address.ts';
import type { Path } from '../../../config/schema-tree.ts';
import { addTable, setLiteral } from '../../../config/toml-edit.ts';
import { CommandError } from '../../command-error.ts';
import { besideConfig } from '../secure-setup.ts';
import { CLUSTER_PORTS, ETCD_FILES } from './layout.ts';
import { comesFromEnvironment, type SourceFleet, usesHubCertificate } from './source-fleet.ts';

export interface ClusterPlan {
  /** The first machine continues the single node, so it keeps that node's ID. */
  readonly machines: readonly string[];
  /** The name under which devices reach the fleet. */
  readonly publicHost: string;
  readonly secret: string;
  /** The file names of each machine's own certificate. */
  readonly issued: { readonly cert: string; readonly key: string };
  /** The contents of the fleet's hub.pem, whose key types each machine gets too. */
  readonly hubCertificates: readonly X509Certificate[];
}

/** Half of this exceeds the default of `cluster.linger`. */
const LONG_LINGER_MS = 10;

/** @throws CommandError if a listener cannot run on several machines */
export function nodeConfig(
  fleet: SourceFleet,
  { machines, publicHost, secret, issued }: ClusterPlan,
  machine: string,
): string {
  const { server, storage, listener: listeners } = fleet.config.validated;
  let { text } = fleet;
  const set = (key: Path, value: unknown): void => {
    text = setLiteral(text, key, JSON.stringify(value));
  };
  set(['server', 'node_id'], server.node_id + machines.indexOf(machine));
  set(['server', 'public_host'], publicHost);

  const hasIpv6Name = [...machines, publicHost].some((host) => host.includes(':'));
  const wildcard = hasIpv6Name || listeners.some(({ bind }) => bind.host === '::') ? '::' : '0.0.0.0';
  const wasLocal = listeners.every(({ bind }) => isLoopback(bind.host));
  for (const [
    index,
    { name, protocol, bind, advertised, hosts, tls, auth, anonymous },
  ] of listeners.entries()) {
    const key = (setting: string): Path => ['listener', index, setting];
    // Only listeners with TLS and logins are opened to the network, as `init --host` would have done.
    const isSecured = tls !== undefined && auth !== undefined && anonymous !== true;
    if (isSecured && (wasLocal || (hasIpv6Name && isWildcard(bind.host))))
      set(key('bind'), formatAddress({ host: wildcard, port: bind.port }));
    else if (isLoopback(bind.host)) {
      if (protocol !== 'kafka') continue;
      throw new CommandError(
        `Listener "${name}" binds ${bind.host}, but Kafka clients must reach every node. Remove it, or bind it to ${wildcard}.`,
      );
    } else if (!isWildcard(bind.host) && !comesFromEnvironment(text, key('bind')))
      throw new CommandError(
        `Listener "${name}" binds ${bind.host}, which only one machine has. Bind it to ${wildcard}, or to a variable such as "\${ADDRESS}:${bind.port}".`,
      );
    if (protocol === 'kafka')
      set(key('advertised'), formatAddress({ host: machine, port: (advertised ?? bind).port }));
    if (protocol === 'kafka' && usesHubCertificate(text, index))
      for (const [setting, file] of Object.entries(issued))
        text = setLiteral(text, [...key('tls'), setting], besideConfig(file));
    if (hosts !== undefined) set(key('hosts'), [...new Set([...hosts, machine])]);
  }

  const address = (host: string, port: number): string => `"${formatAddress({ host, port })}"`;
  const { ca, cert, key } = ETCD_FILES;
  // A cluster ignores `flush_linger`, and a message there can wait for two lingers.
  const linger =
    storage.flush_linger >= LONG_LINGER_MS ? `linger = "${Math.floor(storage.flush_linger / 2)}ms"\n` : '';
  const withCluster = `${text.trimEnd()}

# The machines' files differ in node_id and in their own names. Make every other change in all of them.
[cluster]
name = "fleet"
# Authenticates and encrypts the connections of the peer listener.
secret = "${secret}"
${linger}
[cluster.etcd]
endpoints = [${[...new Set([machine, ...machines])].map((host) => address(host, CLUSTER_PORTS.etcdClient)).join(', ')}]
tls = { ca = ${besideConfig(ca)}, cert = ${besideConfig(cert)}, key = ${besideConfig(key)} }
`;
  return addTable(withCluster, 'listener', [
    'name = "peer"',
    'protocol = "peer"',
    `bind = ${address(wildcard, CLUSTER_PORTS.peer)}`,
    `advertised = ${address(machine, CLUSTER_PORTS.peer)}`,
  ]);
}
