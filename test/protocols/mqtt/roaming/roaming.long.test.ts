import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { inProcessPrincipal } from '../../../../protocols/access/principals.ts';
import { DurableSession } from '../../../../protocols/mqtt/delivery/durable/durable-session.ts';
import { SessionStore } from '../../../../protocols/mqtt/sessions/persistence/session-store.ts';
import { StorageError } from '../../../../storage/index.ts';
import { PacedClock } from '../../../helpers/clocks.ts';
import { type Connected, connectPacket, publishPacket, subscribe } from '../../../helpers/mqtt-operations.ts';
import { rawMqtt } from '../../../helpers/raw-mqtt.ts';
import { eventually } from '../../../helpers/wait.ts';
import { passwordOf } from '../server/security/credentials.ts';
import { credentials } from '../server/security/fixture.ts';
import { leave, message, PERSISTENT, ping } from '../sessions/persistence/sessions-fixture.ts';
import { LOST, RoamingCluster, willOn } from './roaming-fixture.ts';

vi.setConfig({ testTimeout: 30_000, hookTimeout: 30_000 });

const SECURITY_TOML = `
[[user]]
name = "alice"
password = "${passwordOf('alice')}"

[[access]]
user = "ANONYMOUS"
allow = ["read", "write"]
mqtt = "t/#"
`;

const clock = new PacedClock(2);
let nodes: RoamingCluster;
beforeAll(async () => {
  nodes = await RoamingCluster.start({ clock, toml: SECURITY_TOML }, 'auth = ["plain"]\nanonymous = true');
});
afterAll(() => nodes.cluster.stop().finally(() => clock.stop()));

const TAKEN_OVER = [{ cmd: 'disconnect', reasonCode: 0x8e }];
const KINDS = [
  ['clean', {}],
  ['persistent', PERSISTENT],
] as const;

async function publishQos2(client: Connected, topic: string, payload: string, messageId: number) {
  client.send(publishPacket(topic, { payload, qos: 2, messageId }));
  expect(await client.expect('pubrec')).toMatchObject({ messageId, reasonCode: 0 });
}

async function release(client: Connected, messageId: number) {
  client.send({ cmd: 'pubrel', messageId });
  expect(await client.expect('pubcomp')).toMatchObject({ messageId, reasonCode: 0 });
}

describe('a client ID in a cluster', () => {
  it.each([
    ['closed', 0],
    ['corrupt', 1],
  ] as const)('resumes after a read from a %s log, and logs %i errors', async (code, errorCount) => {
    const { id, coordinator, first } = nodes.newClient();
    await leave(await nodes.connect(first, id));
    const read = vi.spyOn(SessionStore.prototype, 'read');
    onTestFinished(() => read.mockRestore());
    read.mockRejectedValueOnce(new StorageError(code, 'failed by the test'));
    expect((await nodes.connect(first, id)).connack).toMatchObject({ sessionPresent: true });
    expect(read.mock.settledResults[0]).toMatchObject({ type: 'rejected' });
    const errors = nodes.cluster
      .node(coordinator)
      .logged.filter((line) => line.startsWith('error mqtt-session-unreadable') && line.includes(`"${id}"`));
    expect(errors).toHaveLength(errorCount);
  });

  it.each(KINDS)('is taken from a %s connection on another node, after its will', async (_, fields) => {
    const { id, topic, coordinator, first, second } = nodes.newClient();
    const watcher = await nodes.watch(coordinator, topic);
    const previous = await nodes.connect(first, id, { ...fields, ...willOn(topic) });
    const next = await nodes.connect(second, id, { ...fields, ...willOn(topic) });
    await publishQos2(next, topic, 'online', 1);
    expect(await previous.end()).toMatchObject(TAKEN_OVER);
    await leave(next);
    await nodes.connect(first, id, fields);
    expect(await watcher.rest()).toEqual(['will', 'online']);
  });

  it('is not taken or discarded by another user', async () => {
    const { id, first, second } = nodes.newClient();
    const client = await nodes.connect(first, id, credentials('alice'));
    expect((await nodes.connect(second, id)).connack.reasonCode).toBe(0x87);
    await ping(client);
    await leave(await nodes.connect(first, id, { ...PERSISTENT, ...credentials('alice') }));
    expect((await nodes.connect(second, id, {})).connack.reasonCode).toBe(0x87);
  });

  it('keeps a will that could not be stored until it is', async () => {
    const { id, topic, coordinator, first, second } = nodes.newClient();
    const watcher = await nodes.watch(second, topic);
    await nodes.connect(first, id, willOn(topic));
    const publish = vi
      .spyOn(nodes.hub(coordinator), 'publish')
      .mockResolvedValueOnce({ refused: 'not-enough-replicas', message: 'refused by the test' });
    await nodes.connect(second, id, {});
    expect(publish).toHaveBeenCalledTimes(2);
    publish.mockRestore();
    expect(await watcher.rest()).toEqual(['will']);
  });

  it.each(KINDS)('is not blocked for long by the unstorable will of a %s connection', async (_, fields) => {
    const { id, topic, coordinator, first, second } = nodes.newClient();
    const watcher = await nodes.watch(second, topic);
    await nodes.connect(first, id, { ...fields, ...willOn(topic) });
    const hub = nodes.hub(coordinator);
    onTestFinished(() => void vi.restoreAllMocks());
    const publish = vi
      .spyOn(hub, 'publish')
      .mockResolvedValue({ refused: 'not-leader', message: 'refused by the test' });
    // A jump of the system clock would not count as waiting.
    vi.spyOn(hub.clock.guard!, 'ageMs').mockImplementation(() =>
      publish.mock.calls.length > 1 ? 60_000 : 0,
    );
    expect((await nodes.connect(second, id, fields)).connack.reasonCode).toBe(0);
    vi.restoreAllMocks();
    expect(await watcher.rest()).toEqual([]);
  });

  it('has one connection after simultaneous CONNECTs to every node', async () => {
    const { id } = nodes.newClient();
    const attempts = await Promise.allSettled([1, 2, 3, 1, 2, 3].map((node) => nodes.connect(node, id)));
    const clients = attempts.flatMap((attempt) => (attempt.status === 'fulfilled' ? [attempt.value] : []));
    const pings = await Promise.allSettled(clients.map(ping));
    expect(pings.filter(({ status }) => status === 'fulfilled')).toHaveLength(1);
  });

  it('is granted once if the reply is lost, and not to a delayed copy of the request', async () => {
    const { id, first, second } = nodes.newClient();
    let repeat: (() => Promise<unknown>) | undefined;
    const restore = nodes.intercept(first, /session.attach/, async (send) => {
      repeat = send;
      restore();
      await send();
      return LOST;
    });
    expect((await nodes.connect(first, id)).connack).toMatchObject({ reasonCode: 0, sessionPresent: false });
    const next = await nodes.connect(second, id);
    await repeat!();
    await ping(next);
  });

  it('is taken from an unreachable node in the end, whose later writes are refused', async () => {
    const { id, topic, coordinator, first, second } = nodes.newClient();
    const previous = await nodes.connect(first, id);
    nodes.intercept(coordinator, /session.(revoke|verify)/, () => LOST);
    await expect(clock.fastForward(nodes.connect(second, id))).rejects.toThrow('the connection ended');
    const next = await clock.fastForward(eventually(() => nodes.connect(second, id)));
    expect(next.connack.sessionPresent).toBe(true);
    previous.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos: 1 }] });
    expect(await previous.end()).toMatchObject(TAKEN_OVER);
  });

  it.each(KINDS)('is not taken from a %s connection whose publish is still on its way', async (_, fields) => {
    const { id, topic, coordinator, first, second } = nodes.newClient();
    const watcher = await nodes.watch(coordinator, topic);
    const previous = await nodes.connect(first, id, fields);
    const deliver = await new Promise<() => void>((onHeld) => {
      nodes.intercept(first, /partition.append/, (send) => new Promise<void>(onHeld).then(send));
      previous.send(publishPacket(topic, { payload: 'open', qos: 1, messageId: 1 }));
    });
    let attempts = 0;
    nodes.intercept(coordinator, /session.revoke/, (send) => {
      if (++attempts === 2) deliver();
      return send();
    });
    await publishQos2(await nodes.connect(second, id, fields), topic, 'closed', 1);
    deliver();
    expect([await watcher.next(), await watcher.next()]).toEqual(['open', 'closed']);
  });

  it('does not publish through an evicted node that has yet to learn of the takeover', async () => {
    const { id, topic, first, second } = nodes.newClient();
    const previous = await nodes.connect(first, id, {});
    const resumeWrites = nodes.intercept(first, /session.write/, () => LOST);
    await nodes.evict(first);
    const coordinator = nodes.hub(second).cluster.coordinatorOf('session', id);
    nodes.intercept(coordinator, /session.(revoke|verify)/, () => LOST);
    const watcher = await nodes.watch(second, topic);
    await publishQos2(await nodes.connect(second, id, {}), topic, 'closed', 1);
    previous.send(publishPacket(topic, { payload: 'open', qos: 1, messageId: 1 }));
    expect(await watcher.rest()).toEqual(['closed']);
    resumeWrites();
    expect(await previous.end()).toMatchObject(TAKEN_OVER);
    expect(await watcher.rest()).toEqual([]);
    // The controller would otherwise move the coordinators back during a later test.
    await nodes.cluster.electPreferred();
  });

  it('is not taken from an unreachable node that may still append its QoS 2 publishes', async () => {
    const { id, topic, coordinator, first, second } = nodes.newClient();
    const previous = await nodes.connect(first, id);
    await publishQos2(previous, topic, 'one', 1);
    nodes.intercept(coordinator, /session.revoke/, () => LOST);
    await expect(clock.fastForward(nodes.connect(second, id))).rejects.toThrow('the connection ended');
    await release(previous, 1);
  });
});

describe('a persistent session in a cluster', () => {
  it('moves with its subscriptions, in-flight messages and backlog', async () => {
    const { id, topic, coordinator, first, second } = nodes.newClient();
    const previous = await nodes.connect(first, id);
    await subscribe(previous, { topic, qos: 2 });
    for (const [payload, qos] of [
      ['done', 1],
      ['unacknowledged', 1],
      ['received', 2],
    ] as const)
      await nodes.publish(coordinator, topic, payload, qos);
    for (let count = 0; count < 3; count++) await message(previous);
    previous.send({ cmd: 'puback', messageId: 1 }, { cmd: 'pubrec', messageId: 3 });
    await previous.expect('pubrel');
    await leave(previous);
    await nodes.publish(coordinator, topic, 'queued');
    const next = await nodes.connect(second, id);
    expect(next.connack.sessionPresent).toBe(true);
    expect([await next.next(), await next.next(), await next.next()]).toMatchObject([
      { messageId: 2, dup: true, payload: Buffer.from('unacknowledged') },
      { messageId: 3, cmd: 'pubrel' },
      { messageId: 4, dup: false, payload: Buffer.from('queued') },
    ]);
  });

  it('waits for an in-flight message that its new node cannot read yet', async () => {
    const { id, topic, first, second } = nodes.newClient();
    const previous = await nodes.connect(first, id);
    await subscribe(previous, topic);
    await nodes.publish(first, topic, 'sent');
    await message(previous);
    const read = vi
      .spyOn(nodes.hub(second).topics.get('t')!.partitions[0]!, 'read')
      .mockResolvedValue({ refused: 'not-leader', message: 'refused by the test' });
    const next = await nodes.connect(second, id);
    read.mockRestore();
    expect(await message(next)).toMatchObject({ messageId: 1, dup: true, payload: Buffer.from('sent') });
  });

  it('resumes from the records of a single node, and keeps its loss counter', async () => {
    const { id, topic, coordinator, first, second } = nodes.newClient();
    const hub = nodes.hub(coordinator);
    const store = await SessionStore.open(hub);
    await vi.waitUntil(() => store.isServing(id), 10_000);
    const position = { topicId: hub.topics.get('t')!.topicId, partition: 0, offset: 0 };
    await store.write(id, {
      session: { sessionNumber: 1, expirySeconds: 600, disconnectedAtMs: hub.clock.now(), will: undefined },
      delivery: { cursors: undefined, lastPacketId: 0, inFlight: [], lostToRetention: 7 },
      received: { completeUpTo: [position], publishes: [{ packetId: 9, ...position }] },
    });
    const watcher = await nodes.watch(coordinator, topic);
    await nodes.connect(first, id);
    await publishQos2(await nodes.connect(second, id), topic, 'duplicate', 9);
    expect(await watcher.rest()).toEqual([]);
    expect((await store.read(id))?.delivery.lostToRetention).toBe(7);
  });

  it('ignores a delayed copy of an earlier write', async () => {
    const { id, topic, first, second } = nodes.newClient();
    const previous = await nodes.connect(first, id);
    const writes: (() => Promise<unknown>)[] = [];
    nodes.intercept(first, /session.write/, (send) => {
      writes.push(send);
      return send();
    });
    await subscribe(previous, 't/other');
    await subscribe(previous, topic);
    await writes[0]!();
    const next = await nodes.connect(second, id);
    next.send({ cmd: 'unsubscribe', messageId: 1, unsubscriptions: [topic] });
    expect((await next.expect('unsuback')).granted).toEqual([0]);
  });

  it('stores an acknowledgement that arrives during a slow write', async () => {
    const { id, topic, coordinator, first, second } = nodes.newClient();
    const client = await nodes.connect(first, id);
    await subscribe(client, topic);
    await nodes.publish(second, topic, 'one');
    await message(client);
    const flush = vi.spyOn(DurableSession.prototype, 'flush');
    onTestFinished(() => flush.mockRestore());
    const restore = nodes.intercept(first, /session.write/, async (send) => {
      restore();
      const reply = await send();
      flush.mockClear();
      client.send({ cmd: 'puback', messageId: 1 });
      await vi.waitUntil(() => flush.mock.calls.length > 0, 10_000);
      return reply;
    });
    await subscribe(client, 't/other');
    const { sessions } = nodes.cluster.node(coordinator).broker.messaging!;
    await vi.waitFor(() => expect(sessions.get(id)?.inflight).toBe(0), 10_000);
  });

  it('cancels its delayed will by resuming, and publishes it when it is discarded', async () => {
    const { id, topic, coordinator, first, second } = nodes.newClient();
    const watcher = await nodes.watch(coordinator, topic);
    for (const node of [first, second])
      await nodes.connect(node, id, { ...PERSISTENT, ...willOn(topic, 600) });
    expect(await watcher.rest()).toEqual([]);
    await nodes.connect(first, id, {});
    expect(await watcher.rest()).toEqual(['will']);
    expect((await nodes.connect(second, id)).connack.sessionPresent).toBe(false);
  });

  it('is ended by an administrator on any node', async () => {
    const { id, first, second } = nodes.newClient();
    const client = await nodes.connect(first, id);
    expect(await nodes.cluster.node(second).broker.messaging!.sessions.end(id)).toBe(true);
    expect(await client.end()).toMatchObject([{ reasonCode: 0x98 }]);
    expect((await nodes.connect(first, id)).connack.sessionPresent).toBe(false);
  });
});

describe('after the loss of a node', () => {
  it('its clients resume without QoS 2 duplicates, and the wills of the others are published', async () => {
    const { id, topic, coordinator, first, second } = nodes.newClient();
    const watcher = await nodes.watch(coordinator, topic);
    const wills = await nodes.watch(coordinator, `${topic}/will`);
    for (const [kind, fields] of KINDS)
      await nodes.connect(first, `${id}-${kind}`, { ...fields, ...willOn(`${topic}/will`) });
    const subscriber = await nodes.connect(first, `${id}-subscriber`);
    await subscribe(subscriber, { topic, qos: 2 });
    const publisher = await nodes.connect(first, id);
    await publishQos2(publisher, topic, 'released', 1);
    await release(publisher, 1);
    await message(subscriber);
    subscriber.send({ cmd: 'pubrec', messageId: 1 });
    await subscriber.expect('pubrel');
    await publishQos2(publisher, topic, 'unreleased', 2);
    await message(subscriber);
    nodes.cluster.kill(first);

    const resumed = await nodes.connect(second, id);
    await publishQos2(resumed, topic, 'unreleased', 2);
    await publishQos2(resumed, topic, 'reused', 1);
    expect(await watcher.rest()).toEqual(['released', 'unreleased', 'reused']);
    const next = await nodes.connect(second, `${id}-subscriber`);
    expect([await next.next(), await next.next(), await next.next()]).toMatchObject([
      { messageId: 1, cmd: 'pubrel' },
      { messageId: 2, dup: true, payload: Buffer.from('unreleased') },
      { messageId: 3, dup: false, payload: Buffer.from('reused') },
    ]);
    expect([await wills.next(), await wills.next(), ...(await wills.rest())]).toEqual(['will', 'will']);
    await nodes.restart(first);
  });

  it('the clients that it coordinated stay connected, and its successor expires their sessions', async () => {
    const { id, topic, coordinator, first, second } = nodes.newClient();
    const watcher = await nodes.watch(second, topic);
    const client = await nodes.connect(first, id, {
      properties: { sessionExpiryInterval: 1 },
      ...willOn(topic, 600),
    });
    nodes.cluster.kill(coordinator);
    await publishQos2(client, topic, 'during', 1);
    await release(client, 1);
    expect(await watcher.rest()).toEqual(['during']);
    client.socket.destroy();
    expect(await watcher.next()).toBe('will');
    expect((await nodes.connect(second, id)).connack.sessionPresent).toBe(false);
    await nodes.restart(coordinator);
  });
});

describe('a write of unknown outcome', () => {
  it.each([
    [5, []],
    [4, []],
  ] as const)(
    'closes a version %i connection without acknowledging later publishes',
    async (version, packets) => {
      const client = await rawMqtt(nodes.cluster.node(1).mqttPort, version);
      client.send(connectPacket(version, { clientId: '' }));
      await client.expect('connack');
      const publish = vi
        .spyOn(nodes.hub(1), 'publish')
        .mockResolvedValueOnce({ refused: 'timeout', message: 'lost by the test', isUncertain: true });
      onTestFinished(() => publish.mockRestore());
      client.send(
        ...[1, 2].map((messageId) => publishPacket('t/unknown', { payload: 'payload', messageId })),
      );
      expect(await client.end()).toMatchObject(packets);
    },
  );
});

describe('a wrongly evicted node', () => {
  it('keeps its idle clients, and a publish of unknown outcome is stored once', async () => {
    const { id, topic, coordinator, first, second } = nodes.newClient();
    const watcher = await nodes.watch(coordinator, topic);
    const idle = await nodes.connect(first, `${id}-idle`, { ...PERSISTENT, ...willOn(topic) });
    const publisher = await nodes.connect(first, id);
    const restore = nodes.intercept(first, /partition.append/, (send) => send().then(() => LOST));
    publisher.send(publishPacket(topic, { payload: 'uncertain', qos: 2, messageId: 1 }));
    expect(await watcher.next()).toBe('uncertain');
    await nodes.evict(first);
    restore();
    expect(await publisher.end()).toEqual([]);
    await publishQos2(await nodes.connect(second, id), topic, 'uncertain', 1);
    await publishQos2(idle, topic, 'connected', 1);
    expect(await watcher.rest()).toEqual(['connected']);
  });
});

describe('an isolated node', () => {
  it('disconnects its clients, refuses new ones and does not repeat their wills', async () => {
    const { id, topic, coordinator, first, second } = nodes.newClient();
    const watcher = await nodes.watch(coordinator, topic);
    const client = await nodes.connect(first, id, willOn(topic));
    const { network } = nodes.cluster;
    const { etcd } = nodes.cluster.node(first);
    etcd.link = 'refused';
    for (const other of [coordinator, second]) {
      network.block(first, other);
      network.block(other, first);
    }
    expect(await watcher.next()).toBe('will');
    expect(await clock.fastForward(client.end())).toEqual([]);
    // The node refuses each CONNECT until it closes its port, a lease period after it was cut off.
    const refusal = () =>
      nodes.connect(first, id).then(
        () => 'accepted',
        ({ code, message }) => code ?? message,
      );
    for (let result = ''; result !== 'ECONNREFUSED';) {
      result = await clock.fastForward(refusal());
      expect(['the connection ended', 'ECONNRESET', 'ECONNREFUSED']).toContain(result);
    }
    const { messaging } = nodes.cluster.node(first).broker;
    expect(await messaging!.subscribe(inProcessPrincipal('test'), topic, undefined)).toMatchObject({
      refused: 'unavailable',
    });
    network.heal();
    etcd.heal();
    await nodes.cluster.settled();
    const reopened = await clock.fastForward(eventually(() => nodes.connect(first, id)));
    expect(reopened.connack.reasonCode).toBe(0);
    expect(await watcher.rest()).toEqual([]);
  });
});
