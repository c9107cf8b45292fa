// The [cluster] section, the peer listener and replication factors.
import { expect, test } from 'vitest';
import { diffConfigs } from '../../../src/config/changes.ts';
import { effectiveValues } from '../../../src/config/effective.ts';
import { readConfig } from '../../../src/config/load.ts';

const SECRET = 's'.repeat(32);
const KAFKA = '[[listener]]\nname = "kafka"\nprotocol = "kafka"\nbind = "127.0.0.1:9092"\n';
const TLS = 'tls = { cert = "c", key = "k", ca = "a" }';

const member = ({ cluster = `secret = "${SECRET}"`, etcd = '', bind = '127.0.0.1:9641', peer = '' } = {}) => `
[cluster]
name = "edge"
${cluster}
[cluster.etcd]
endpoints = ["e1:2379"]
${etcd}
[[listener]]
name = "peer"
protocol = "peer"
bind = "${bind}"
${peer}
${KAFKA}`;

const read = (text: string) =>
  readConfig(text, { file: 'hub.toml', workingDirectory: '/hub', environment: {}, settings: [] });

test('a member resolves with defaults, and its peer listener is not a front end', () => {
  const { broker, raw } = read(
    `${member({ etcd: `user = "hub"\npassword = "hidden"\n${TLS}` })}[[topic]]\nname = "t"\nreplication_factor = 2`,
  ).config!;
  expect(broker.cluster).toMatchObject({
    mode: 'replicated',
    leaseTtlMs: 3000,
    etcd: { endpoints: [{ host: 'e1', port: 2379 }], tls: { ca: '/hub/a' }, login: { password: 'hidden' } },
    peer: { port: 9641, secrets: [SECRET] },
  });
  expect(broker.listeners.map(({ name }) => name)).toEqual(['kafka']);
  expect(broker.declaredTopics[0]?.replicationFactor).toBe(2);
  expect(JSON.stringify(effectiveValues(raw))).not.toMatch(/hidden|ssss/);
});

test('a single node lists no cluster settings', () => {
  expect(effectiveValues(read(KAFKA).config!.raw).filter(({ path }) => path[0] === 'cluster')).toEqual([]);
});

test.each([
  ['', member({ cluster: '', peer: 'anonymous = true' })],
  ['', member({ cluster: '', peer: TLS })],
  ['listener.peer.bind', member({ cluster: '' })],
  ['listener.peer.bind', member({ cluster: '', bind: '10.0.0.1:1', peer: 'anonymous = true' })],
  ['listener.peer.anonymous', member({ peer: 'anonymous = true' })],
  ['listener.peer.advertised', member({ bind: '0.0.0.0:1' })],
  ['listener.peer.tls', member({ peer: TLS })],
  ['listener.peer.tls.ca', member({ cluster: '', peer: 'tls = { cert = "c", key = "k" }' })],
  ['listener.peer.auth', member({ peer: 'auth = ["plain"]' })],
  ['cluster.secret', member({ cluster: 'secret = "short"' })],
  ['cluster.lease_ttl', member({ cluster: 'lease_ttl = "1500ms"', peer: TLS })],
  ['cluster.suspect_after', member({ cluster: 'suspect_after = "300ms"', peer: TLS })],
  ['cluster.etcd.password', member({ etcd: 'user = "hub"' })],
  ['cluster.etcd.tls', member({ etcd: 'user = "hub"\npassword = "p"' })],
  ['cluster', member().replace('protocol = "peer"', 'protocol = "http"')],
  ['listener.kafka.protocol', KAFKA.replace('protocol = "kafka"', 'protocol = "peer"')],
  ['topics.replication_factor', '[topics]\nreplication_factor = 3'],
])('configuration %# reports the key "%s"', (key, text) => {
  expect((read(text).issues ?? []).map((issue) => issue.key).join()).toBe(key);
});

test('a reload rotates secrets, and defers membership, etcd and the peer listener', () => {
  const diff = (before: string, after: string) =>
    diffConfigs(read(before).config!.validated, read(after).config!.validated);
  const cluster = `secret = "${SECRET}2"\nprevious_secret = "${SECRET}"`;
  expect(diff(member(), member({ cluster, etcd: TLS, peer: 'advertised = "a:1"' }))).toMatchObject({
    applied: ['cluster.secret', 'cluster.previous_secret'],
    needsRestart: ['cluster.etcd.tls', 'listener.peer.advertised'],
  });
  for (const changes of [diff(KAFKA, member()), diff(member(), KAFKA)])
    expect(changes).toMatchObject({ applied: [], needsRestart: ['cluster', 'listener.peer'] });
});
