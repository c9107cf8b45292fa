// The names and ports that `polylog init --cluster` chooses.

/** Lies in the fleet's directory, and holds one directory for each machine. */
export const MACHINES_DIRECTORY = 'cluster';

export const ETCD_FILES = {
  settings: 'etcd.env',
  ca: 'etcd-ca.pem',
  /** Stays in the fleet's directory. */
  caKey: 'etcd-ca.key',
  cert: 'etcd.pem',
  key: 'etcd.key',
} as const;

export const HUB_FILES = { cert: 'hub.pem', key: 'hub.key' } as const;
/** A machine's own certificate if hub.pem is from another CA. Only Kafka clients connect to the machines' names. */
export const KAFKA_FILES = { cert: 'kafka.pem', key: 'kafka.key' } as const;

export const CLUSTER_PORTS = { etcdClient: 2379, etcdPeer: 2380, peer: 9641 } as const;

export const MANUAL_PAGE = 'docs/cluster/three-machines.md';

/** `scp` and `docker -v` would split an IPv6 address at its colons. */
export const directoryNameOf = (machine: string): string => machine.replaceAll(':', '_');
