// Classification of configuration changes on reload.
import { describe, expect, it } from 'vitest';
import { diffConfigs } from '../../../src/config/changes.ts';
import { configSchema } from '../../../src/config/schema.ts';
import { schemaTree, schemaValues } from '../../../src/config/schema-tree.ts';
import { LISTENER, validConfig } from './fixtures.ts';

function changes(before: string, after: string) {
  const { applied, needsRestart, unchanged, merged } = diffConfigs(
    validConfig(LISTENER + before).validated,
    validConfig(LISTENER + after).validated,
  );
  return { applied, needsRestart, unchanged, merged };
}

const listener = (name: string, bind: string, more = '') =>
  `[[listener]]\nname = "${name}"\nprotocol = "mqtt"\nbind = "${bind}"\n${more}\n`;

describe('keys', () => {
  it('treats equivalent values as unchanged', () => {
    const { applied, needsRestart, unchanged } = changes(
      '[kafka]\nrequest_size_max = "1MiB"\n',
      '[storage]\nflush_interval = "1000ms"\n[kafka]\nrequest_size_max = "1024KiB"\n',
    );
    expect([applied, needsRestart]).toEqual([[], []]);
    expect(unchanged).toContain('kafka.request_size_max');
    expect(unchanged).toContain('listener.kafka.bind');
  });

  it('applies reloadable keys and defers the others', () => {
    const { applied, needsRestart, merged } = changes(
      '',
      `[server]\nnode_id = 4\nrack = "a"\n[storage]\nflush_messages = 5\ntail_cache_size = "1MiB"
       [topics]\npartitions = 3\nstate_partitions = 2\nconfig."retention.ms" = "1d"
       [mqtt]\nreceive_maximum = 7\n[log]\nlevel = "debug"\nformat = "json"`,
    );
    expect(applied).toEqual([
      'storage.flush_messages',
      'topics.partitions',
      'topics.config."retention.ms"',
      'mqtt.receive_maximum',
      'log.level',
    ]);
    expect(needsRestart).toEqual([
      'server.node_id',
      'server.rack',
      'storage.tail_cache_size',
      'topics.state_partitions',
      'log.format',
    ]);
    expect(merged.storage.tail_cache_size).toBeUndefined();
    expect(merged).toMatchObject({
      server: { node_id: 1 },
      storage: { flush_messages: 5 },
      topics: { partitions: 3, state_partitions: 16, config: { 'retention.ms': 86_400_000 } },
      log: { level: 'debug', format: 'text' },
    });
    expect('rack' in merged.server).toBe(false);
  });

  it('resets removed keys to their defaults', () => {
    const text = '[kafka]\ngroups_max = 5\n[topics.config]\n"retention.ms" = 5';
    const { applied, merged } = changes(text, '');
    expect(applied).toEqual(['topics.config."retention.ms"', 'kafka.groups_max']);
    expect(merged.kafka.groups_max).toBe(10_000);
    expect(merged.topics.config).toEqual({});
  });

  it('marks exactly these keys as requiring a restart', () => {
    const restartKeys = [...schemaValues(schemaTree(configSchema))].filter(({ node }) => node.restart);
    expect(restartKeys.map(({ path }) => path.join('.'))).toEqual([
      'server.data_dir',
      'server.node_id',
      'server.rack',
      'server.memory_limit',
      'server.io_threads',
      'cluster.name',
      'cluster.mode',
      'cluster.shared_dir',
      'cluster.lease_ttl',
      'cluster.heartbeat_interval',
      'cluster.suspect_after',
      'cluster.linger',
      'cluster.etcd.endpoints',
      'cluster.etcd.user',
      'cluster.etcd.password',
      'cluster.etcd.tls.ca',
      'cluster.etcd.tls.cert',
      'cluster.etcd.tls.key',
      'listener.*.protocol',
      'listener.*.bind',
      'storage.flush_linger',
      'storage.qos0_flush_interval',
      'storage.flush_timeout',
      'storage.journal_size',
      'storage.checkpoint_size',
      'storage.index_interval_size',
      'storage.disk_reserve_size',
      'storage.retention_size',
      'storage.move_rate_max',
      'storage.check_interval',
      'storage.compression',
      'storage.clock_check',
      'storage.scrub_interval',
      'storage.scrub_rate_max',
      'storage.tail_cache_size',
      'volume.*.path',
      'volume.*.disk_reserve_size',
      'topics.state_partitions',
      'security.password_iterations',
      'security.mark_devices',
      'security.device_password_hash',
      'kafka.fetch_threads',
      'history.cache_size',
      'log.format',
    ]);
  });
});

describe('topics and mapping rules', () => {
  it('reports each added, removed or changed entry', () => {
    const topic = (name: string, partitions: number) =>
      `[[topic]]\nname = "${name}"\npartitions = ${partitions}\n`;
    const { applied, unchanged } = changes(
      `${topic('a', 1)}${topic('b', 1)}${topic('c', 1)}[[mapping]]\nmatch = "x/#"`,
      `${topic('b', 1)}${topic('c', 2)}${topic('d', 1)}[[mapping]]\nmatch = "x/#"\nqos = 0`,
    );
    expect(applied).toEqual(['topic.a', 'topic.c', 'topic.d', 'mapping."x/#".qos']);
    expect(unchanged).toContain('topic.b');
  });

  it('identifies rules by match and detects reordering', () => {
    const rules = (...filters: string[]) =>
      filters.map((filter) => `[[mapping]]\nmatch = "${filter}"\n`).join('');
    const differing = (before: string, after: string) => changes(before, after).applied;
    expect(differing(rules('a/#', 'b/#'), rules('c/#', 'a/#'))).toEqual(['mapping."c/#"', 'mapping."b/#"']);
    expect(differing(rules('a/#', 'b/#'), rules('b/#', 'a/#'))).toEqual(['mapping']);
    expect(changes(rules('a/#'), rules('a/#')).unchanged).toContain('mapping."a/#"');
    expect(changes('', '').unchanged).toContain('mapping');
  });
});

describe('listeners', () => {
  it('applies added, changed and removed listeners', () => {
    const { applied, needsRestart, merged } = changes(
      listener('a', '127.0.0.1:1') + listener('b', '127.0.0.1:2'),
      listener('b', '127.0.0.1:2', 'limits.connections = 5') + listener('c', '127.0.0.1:3'),
    );
    expect([...applied].sort()).toEqual(['listener.a', 'listener.b.limits.connections', 'listener.c']);
    expect(needsRestart).toEqual([]);
    expect(merged.listener.map(({ name }) => name)).toEqual(['kafka', 'b', 'c']);
  });

  it('defers all changes to a listener whose address changed', () => {
    const { applied, needsRestart, merged } = changes(
      listener('a', '127.0.0.1:1'),
      listener('a', '127.0.0.1:2', 'limits.connections = 5'),
    );
    expect(applied).toEqual([]);
    expect(needsRestart).toEqual(['listener.a.bind', 'listener.a.limits.connections']);
    expect(merged.listener[1]).toMatchObject({ bind: { port: 1 } });
    expect(merged.listener[1]?.limits.connections).toBeUndefined();
  });

  it("requires a restart when a new listener reuses a removed listener's port", () => {
    const { applied, needsRestart, merged } = changes(
      listener('old', '127.0.0.1:1'),
      listener('new', '127.0.0.1:1'),
    );
    expect(applied).toEqual([]);
    expect(needsRestart).toEqual(['listener.old', 'listener.new']);
    expect(merged.listener.map(({ name }) => name)).toEqual(['kafka', 'old']);
  });
});
