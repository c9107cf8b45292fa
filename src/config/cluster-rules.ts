// Cross-field validation of `[cluster]`, the peer listener and replication factors.

import { formatAddress, isLoopback, isWildcard } from './address.ts';
import { clientTlsRules } from './client-tls.ts';
import { clusterSchema, type ValidatedCluster } from './cluster.ts';
import type { Indexed, RuleViolation } from './rule-violation.ts';
import type { ValidatedListener } from './schema.ts';
import type { Path } from './schema-tree.ts';
import { type RawTable, valueAt } from './sources.ts';
import { NO_JIT } from './value-kinds.ts';

type Listeners = readonly Indexed<ValidatedListener>[];

export function* clusterRules(values: RawTable, listeners: Listeners): Generator<RuleViolation> {
  // Includes listeners that fail the schema, so that an invalid peer listener is not also reported as missing.
  const peerPaths = pathsInTables(values, 'listener', 'protocol').filter(
    (path) => valueAt(values, path) === 'peer',
  );
  if (values['cluster'] === undefined) {
    for (const path of peerPaths) yield { path, message: '"peer" requires a [cluster] section' };
    yield* singleReplicaRules(values);
    return;
  }
  if (peerPaths.length === 0) {
    const hint = 'add a [[listener]] with protocol = "peer"';
    yield { path: ['cluster'], message: 'requires a peer listener', hint };
  }
  for (const path of peerPaths.slice(1)) yield { path, message: 'only one listener may be "peer"' };
  yield* memberListenerRules(listeners);
  const cluster = clusterSchema.safeParse(values['cluster'], NO_JIT).data;
  if (cluster === undefined) return;
  yield* under(['cluster'], settingRules(cluster));
  yield* under(['cluster', 'etcd'], etcdRules(cluster.etcd));
  const peer = listeners.find(({ value }) => value.protocol === 'peer');
  if (peer) yield* under(['listener', peer.index], peerSecurityRules(peer.value, cluster));
}

function pathsInTables(values: RawTable, section: string, key: string): Path[] {
  const tables = values[section];
  return Array.isArray(tables) ? tables.map((_, index) => [section, index, key]) : [];
}

function* under(parent: Path, violations: Iterable<RuleViolation>): Generator<RuleViolation> {
  for (const violation of violations) yield { ...violation, path: [...parent, ...violation.path] };
}

function* singleReplicaRules(values: RawTable): Generator<RuleViolation> {
  const key = 'replication_factor';
  for (const path of [['topics', key], ...pathsInTables(values, 'topic', key)]) {
    const factor = valueAt(values, path);
    if (typeof factor === 'number' && factor > 1)
      yield { path, message: `must be 1 on a single node, not ${factor}`, hint: 'add a [cluster] section' };
  }
}

function* memberListenerRules(listeners: Listeners): Generator<RuleViolation> {
  for (const { index, value } of listeners) {
    const { protocol, bind, advertised } = value;
    if ((protocol === 'peer' || protocol === 'kafka') && isWildcard(bind.host) && advertised === undefined) {
      yield {
        path: ['listener', index, 'advertised'],
        message: `is required in a cluster, because ${formatAddress(bind)} is a wildcard address`,
        hint: 'set the address at which other machines reach this listener',
      };
    }
  }
}

function* settingRules(cluster: ValidatedCluster): Generator<RuleViolation> {
  if (cluster.mode === 'shared-volume' && cluster.shared_dir === undefined)
    yield { path: ['shared_dir'], message: 'is required with mode = "shared-volume"' };
  if (cluster.mode !== 'shared-volume' && cluster.shared_dir !== undefined)
    yield { path: ['shared_dir'], message: 'requires mode = "shared-volume"' };
  if (cluster.lease_ttl % 1000 !== 0)
    yield { path: ['lease_ttl'], message: 'must be a whole number of seconds' };
  if (cluster.suspect_after < 2 * cluster.heartbeat_interval)
    yield { path: ['suspect_after'], message: 'must be at least twice heartbeat_interval' };
  if (cluster.previous_secret !== undefined && cluster.secret === undefined)
    yield { path: ['secret'], message: 'is missing, although previous_secret is set' };
}

function* etcdRules({ endpoints, user, password, tls }: ValidatedCluster['etcd']): Generator<RuleViolation> {
  for (const endpoint of endpoints) {
    if (endpoint.port === 0 || isWildcard(endpoint.host))
      yield {
        path: ['endpoints'],
        message: `${formatAddress(endpoint)} is not the address of an etcd member`,
      };
  }
  if ((user === undefined) !== (password === undefined))
    yield { path: [user ? 'password' : 'user'], message: 'is missing', hint: 'set both user and password' };
  yield* clientTlsRules(tls);
  const remote = endpoints.find(({ host }) => !isLoopback(host));
  if (password !== undefined && tls === undefined && remote !== undefined) {
    const message = `is missing, so the password would be sent unencrypted to ${formatAddress(remote)}`;
    yield { path: ['tls'], message, hint: 'set tls.ca' };
  }
}

function* peerSecurityRules(
  listener: ValidatedListener,
  { secret }: ValidatedCluster,
): Generator<RuleViolation> {
  const { tls, anonymous, bind } = listener;
  const hint = 'nodes authenticate with cluster.secret, or with tls.cert, tls.key and tls.ca';
  const tlsKeys = ['client_auth', 'client_name', 'crl', 'min_version', 'ciphers', 'record_size_max'];
  for (const path of [['auth'], ['insecure_auth'], ...tlsKeys.map((key) => ['tls', key])]) {
    if (valueAt(listener, path) !== undefined) yield { path, message: 'does not apply to peer', hint };
  }
  if (tls !== undefined) {
    if (secret !== undefined)
      yield { path: ['tls'], message: 'cannot be combined with cluster.secret', hint };
    for (const key of ['cert', 'key', 'ca'] as const) {
      if (tls[key] === undefined) yield { path: ['tls', key], message: 'is missing', hint };
    }
  }
  if (tls !== undefined || secret !== undefined) {
    if (anonymous) yield { path: ['anonymous'], message: 'cannot be combined with cluster.secret or tls' };
  } else if (!anonymous || !isLoopback(bind.host)) {
    yield {
      path: ['bind'],
      message: `${formatAddress(bind)} would accept nodes without authentication`,
      hint: 'set cluster.secret or tls; plaintext requires a loopback address and anonymous = true',
    };
  }
}
