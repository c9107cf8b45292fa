// The `[cluster]` section: its schema and resolved form.

import path from 'node:path';
import * as z from 'zod';
import type { ClientTlsFiles } from '../../protocols/net/tls-files.ts';
import type { TlsOptions } from '../../protocols/port/index.ts';
import type { Address } from './address.ts';
import { clientTlsKeys, pemFile, resolveClientTls } from './client-tls.ts';
import { expandHome } from './data-directory.ts';
import { address, DAY_MS, duration, GIB, size } from './value-kinds.ts';

export type ClusterConfig = Readonly<ReturnType<typeof resolveCluster>>;

export interface EtcdConfig {
  readonly endpoints: readonly Address[];
  /** Absolute paths of PEM files. Without `ca`, Node's root certificates are trusted. */
  readonly tls?: Partial<ClientTlsFiles>;
  readonly login?: { readonly user: string; readonly password: string };
}

export interface PeerListenerConfig extends Address {
  readonly name: string;
  /** Defaults to the bound address. */
  readonly advertised?: Address;
  readonly connectionsMax: number;
  /** The current secret, then the previous one. Empty with `tls`, and for plaintext. */
  readonly secrets: readonly string[];
  readonly tls?: TlsOptions;
}

const SECRET_LENGTH_MIN = 32;

const secret = (description: string) =>
  z
    .string()
    .refine(
      (text) => text.length >= SECRET_LENGTH_MIN,
      `must be at least ${SECRET_LENGTH_MIN} characters; generate one with "openssl rand -base64 32"`,
    )
    .optional()
    .meta({ secret: true, description });

const etcdTlsKeys = clientTlsKeys('etcd', { restart: true });

const etcdSchema = z.strictObject({
  endpoints: z
    .array(address('"host:port"', 'such as "etcd-1:2379"; for https, omit the scheme and set tls'))
    .min(1)
    .max(9)
    .meta({ restart: true, description: 'Client addresses of all etcd members.', form: 'list of host:port' }),
  user: z.string().min(1).optional().meta({ restart: true, description: 'etcd user name.' }),
  password: z
    .string()
    .refine((text) => text !== '', 'must not be empty')
    .optional()
    .meta({
      restart: true,
      secret: true,
      description: 'Password of `user`. Requires `tls` unless all endpoints are loopback addresses.',
    }),
  tls: z
    .strictObject({
      ...etcdTlsKeys,
      ca: pemFile(`${etcdTlsKeys.ca.description} A \`tls\` table enables TLS.`, { restart: true }),
    })
    .optional(),
});

export const clusterSchema = z.strictObject({
  name: z
    .string()
    .regex(
      /^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/,
      'must be 1 to 63 lowercase letters, digits and inner hyphens',
    )
    .meta({
      restart: true,
      description:
        'Cluster name. Its metadata is stored in etcd under `/polylog/<name>/`. Without a `[cluster]` section, the hub is a single node.',
    }),
  mode: z.enum(['replicated', 'shared-volume']).prefault('replicated').meta({
    restart: true,
    description:
      '`replicated` keeps copies of each partition on the local disks of several nodes. `shared-volume` keeps one copy in `shared_dir`.',
  }),
  shared_dir: z.string().min(1).optional().meta({
    restart: true,
    description: 'In the `shared-volume` mode, an existing directory on a volume that all nodes mount.',
    form: 'path',
  }),
  lease_ttl: duration(1000, 600_000).prefault('3s').meta({
    restart: true,
    description:
      "Lifetime of the node's etcd lease, in whole seconds. A node that fails to renew it is evicted.",
  }),
  heartbeat_interval: duration(10, 60_000).prefault('250ms').meta({
    restart: true,
    description: 'Interval between heartbeats to each other node.',
  }),
  suspect_after: duration(20, 600_000).prefault('1200ms').meta({
    restart: true,
    description: 'A node is evicted when no other node has heard from it for this long.',
  }),
  replica_lag_max: duration(100, DAY_MS).prefault('10s').meta({
    description: 'A follower that has not caught up for this long leaves the in-sync replica set.',
  }),
  linger: duration(0, 250).prefault('4ms').meta({
    restart: true,
    description:
      'Time, up to "250ms", for which a leader collects the messages of MQTT devices, so that they are replicated and flushed together. It saves CPU time and adds latency. Busy clients never wait. "0ms": never wait.',
  }),
  catch_up_rate_max: size(0, 1024 * GIB)
    .prefault('0B')
    .meta({ description: 'Bytes per second that a node sends to out-of-sync replicas. "0B": unlimited.' }),
  secret: secret(
    'Random secret, the same on all nodes, that authenticates and encrypts connections between them. The alternative is `tls` on the peer listener.',
  ),
  previous_secret: secret('A second valid secret, for use while `secret` is being replaced.'),
  etcd: etcdSchema,
});

export type ValidatedCluster = z.output<typeof clusterSchema>;

export function resolveCluster(
  cluster: ValidatedCluster,
  listener: Omit<PeerListenerConfig, 'secrets'>,
  workingDirectory: string,
) {
  const { endpoints, tls, user, password } = cluster.etcd;
  const etcd: EtcdConfig = {
    endpoints,
    ...(tls && { tls: resolveClientTls(tls, workingDirectory) }),
    ...(user && password && { login: { user, password } }),
  };
  const secrets = [cluster.secret, cluster.previous_secret].filter((text) => text !== undefined);
  const peer: PeerListenerConfig = { ...listener, secrets };
  return {
    name: cluster.name,
    mode: cluster.mode,
    ...(cluster.shared_dir && {
      /** Set exactly in the `shared-volume` mode. */
      sharedDirectory: path.resolve(workingDirectory, expandHome(cluster.shared_dir)),
    }),
    leaseTtlMs: cluster.lease_ttl,
    heartbeatIntervalMs: cluster.heartbeat_interval,
    suspectAfterMs: cluster.suspect_after,
    replicaLagMaxMs: cluster.replica_lag_max,
    lingerMs: cluster.linger,
    /** Bytes per second; 0 = unlimited. */
    catchUpRateMax: cluster.catch_up_rate_max,
    etcd,
    peer,
  };
}
