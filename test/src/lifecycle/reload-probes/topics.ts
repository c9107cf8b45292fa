// Probes of `[topics]`, `[[topic]]`, `[storage]`, `[metrics]` and `[log]`, and a value for every topic config.
import { each, type ProbedHub, type Probes, probe, publish } from './probe.ts';

const inReloadTests = (title: string) => ({ file: 'src/lifecycle/reload.slow.test.ts', title });

/** A client publishes to a name that has no topic. Returns whether it has one afterwards. */
const autoCreating = async (hub: ProbedHub) => {
  const [client, name] = [await hub.mqtt(), hub.newName()];
  return async () => {
    await publish(client, name);
    return hub.hub.topics.get(name) !== undefined;
  };
};

const creating = ({ hub }: ProbedHub, name: string) =>
  hub.topics.create({ name, partitions: -1, replicationFactor: -1, config: {} });

export const TOPIC_PROBES: Probes = {
  'topics.auto_create': probe([false, true], [false, true], autoCreating),
  'topics.auto_create_limit': probe([0, 10_000], [false, true], autoCreating),
  'topics.partitions': probe([1, 2], [1, 2], (hub) => async () => {
    const name = hub.newName();
    await creating(hub, name);
    return hub.hub.topics.get(name)?.partitions.length;
  }),
  'topic.*.name': probe(
    ['first', 'second'],
    [false, true],
    ({ hub }) =>
      () =>
        hub.topics.get('second') !== undefined,
  ),
  'topic.*.partitions': probe(
    [1, 2],
    [1, 2],
    ({ hub }) =>
      () =>
        hub.topics.get('growing')?.partitions.length,
    {
      'topic.*.name': 'growing',
    },
  ),
  ...each(
    ['topics.partitions_max', 'storage.flush_messages', 'storage.flush_interval'],
    inReloadTests('reloads topic defaults, the flush policy and the advertised address'),
  ),
  'metrics.public': probe(
    [false, true],
    [401, 200],
    ({ running }) =>
      async () =>
        (await fetch(`http://127.0.0.1:${running.portOf('metrics')}/metrics/detailed`)).status,
    {
      'listener.*.name': 'metrics',
      'listener.*.protocol': 'http',
      'listener.*.bind': '127.0.0.1:0',
      'listener.*.auth': ['plain'],
    },
  ),
  'metrics.detailed_topics': inReloadTests('reloads metrics.detailed_topics'),
  'server.public_host': {
    file: 'end-to-end/moved-fleet.slow.test.ts',
    title: 'follow a reloaded public_host',
  },
  'log.level': inReloadTests('reloads the log level'),
  ...each(
    [
      'topics.replication_factor',
      'topic.*.replication_factor',
      'cluster.replica_lag_max',
      'cluster.catch_up_rate_max',
    ],
    { file: 'src/cluster/node.long.test.ts', title: 'applies reloaded replication settings' },
  ),
  ...each(['cluster.secret', 'cluster.previous_secret'], {
    file: 'src/cluster/peers/tcp-transport.slow.test.ts',
    title: 'removing a secret disconnects and excludes the nodes that have no other',
  }),
};

/** Each differs from the default, unless only the default is valid. */
export const TOPIC_CONFIGS = {
  'retention.ms': 7_200_000,
  'retention.bytes': 50_000_000,
  'segment.bytes': 2_000_000,
  'segment.ms': 3_600_000,
  'segment.index.bytes': 100_000,
  'cleanup.policy': 'compact,delete',
  'polylog.volumes': 'default',
  'polylog.schema.validation': true,
  'polylog.schema.subject.strategy': 'topic-record-name',
  'polylog.schema.writers.may.register': true,
  'polylog.schema.rejects.topic': 'rejects',
  'min.cleanable.dirty.ratio': 0.25,
  'min.compaction.lag.ms': 1000,
  'max.compaction.lag.ms': 100_000,
  'delete.retention.ms': 5000,
  'flush.messages': 7,
  'flush.ms': 3000,
  'max.message.bytes': 1500,
  'message.timestamp.type': 'LogAppendTime',
  'message.timestamp.before.max.ms': 8000,
  'message.timestamp.after.max.ms': 9000,
  'min.insync.replicas': 2,
  'compression.type': 'zstd',
  'compression.gzip.level': 2,
  'compression.lz4.level': 2,
  'compression.zstd.level': 2,
  'file.delete.delay.ms': 10,
  'segment.jitter.ms': 10,
  'remote.copy.lag.ms': 10,
  'local.retention.ms': 10,
  'index.interval.bytes': 10,
  'max.decompressed.message.bytes': 100_000,
  'remote.copy.lag.bytes': 10,
  'local.retention.bytes': 10,
  'follower.replication.throttled.replicas': '*',
  'leader.replication.throttled.replicas': '*',
  'errors.deadletterqueue.group.enable': true,
  preallocate: true,
  'remote.log.copy.disable': true,
  'remote.log.delete.on.disable': true,
  'remote.storage.enable': false,
  'unclean.leader.election.enable': true,
};
