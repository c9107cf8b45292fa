// Access rules and session ownership against a real hub. Topics have one partition, so a permitted message that
// arrives first proves that an earlier forbidden one was skipped.
import type { IConnectPacket } from 'mqtt-packet';
import { afterAll, describe, expect, it, onTestFinished } from 'vitest';
import type { AccessRule } from '../../../../../protocols/port/index.ts';
import { startPolylog } from '../../../../../src/polylog.ts';
import { temporaryDirectory } from '../../../../helpers/hub-process.ts';
import { connect, publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { startSecureHub, TEST_ACTOR } from '../../../../helpers/secure-hub.ts';
import {
  credentials,
  disconnect,
  expectIdle,
  listener,
  persistent,
  receive,
  USERS_AND_RULES,
} from './fixture.ts';

const CONFIG = `${listener('mqtt', 'auth = ["plain"]\nanonymous = true')}${USERS_AND_RULES}
[[access]]
user = "alice"
allow = ["write"]
mqtt = "plant/status/{client_id}"
[mqtt]
sys_interval = "1s"
denied_action = "disconnect"
`;
const directory = temporaryDirectory();
let running = await startSecureHub(CONFIG, { directory: directory.path });
afterAll(() => running.stop().finally(directory.remove));

async function restart(config = CONFIG): Promise<void> {
  await running.stop();
  running = await startSecureHub(config, { directory: directory.path });
}

const logIn = (user: string, options: Partial<IConnectPacket> = {}) =>
  connect(running.port('mqtt'), { ...credentials(user), ...options });

async function subscriber(user: string, filter: string, options: Partial<IConnectPacket> = {}) {
  const client = await logIn(user, options);
  expect(await subscribe(client, filter)).toEqual([1]);
  return client;
}

async function publishAsAdmin(topics: readonly string[], retain = false): Promise<void> {
  const root = await logIn('root');
  for (const topic of topics) expect(await publish(root, topic, { retain })).toBe(0);
}

/** Adds a rule for the rest of the test. */
async function addRule(
  user: string,
  effect: AccessRule['effect'],
  name: string,
  rest: Partial<AccessRule> = {},
) {
  const rule = {
    user,
    effect,
    name,
    kind: 'mqtt',
    operations: ['read', 'write'],
    prefixed: false,
    ...rest,
  } as const;
  const added = await running.hub.rules.add(TEST_ACTOR, [rule]);
  if ('error' in added) throw new Error(added.message);
  onTestFinished(async () => void (await running.hub.rules.remove(TEST_ACTOR, [added[0]!.id])));
  return added[0]!.id;
}

describe('publishing', () => {
  it('creates a topic only for a permitted publish that no create rule denies', async () => {
    await addRule('alice', 'allow', '+/new');
    await addRule('alice', 'deny', 'blocked', { kind: 'topic', operations: ['create'] });
    const alice = await logIn('alice');
    expect(await publish(alice, 'created/new')).toBe(0);
    expect(await publish(alice, 'blocked/new')).toBe(0x87);
    expect(await publish(alice, 'forbidden/other')).toBe(0x87);
    expect(['created', 'blocked', 'forbidden'].filter((name) => running.hub.topics.get(name))).toEqual([
      'created',
    ]);
  });

  it('does not overflow a name whose topic the publisher may not create', async () => {
    await addRule('alice', 'allow', '+/new');
    const alice = await logIn('alice');
    expect([await publish(alice, 'a.b/new'), await publish(alice, 'a_b/new')]).toEqual([0, 0]);
    await addRule('alice', 'deny', 'a_b', { kind: 'topic', operations: ['create'] });
    expect(await publish(alice, 'a_b/new')).toBe(0x87);
  });

  it('checks an alias on every use', async () => {
    const alice = await logIn('alice');
    const aliased = (topic: string) => publish(alice, topic, { properties: { topicAlias: 1 } });
    expect([await aliased('plant/bob/alias'), await aliased('')]).toEqual([0x87, 0x87]);
    expect([await aliased('plant/alice/alias'), await aliased('')]).toEqual([0, 0]);
    await addRule('alice', 'deny', 'plant/alice/alias');
    expect(await aliased('')).toBe(0x87);
  });

  it('cannot be redirected by a user property', async () => {
    const root = await subscriber('root', 'plant/+/redirect');
    const properties = { userProperties: { 'mqtt.topic': 'plant/bob/redirect' } };
    await publish(await logIn('alice'), 'plant/alice/redirect', { properties });
    const delivered = await root.expect('publish');
    expect([delivered.topic, delivered.properties?.userProperties]).toEqual([
      'plant/alice/redirect',
      undefined,
    ]);
  });

  it.each([
    ['pump', 'pump', 0],
    ['#', 'pump', 0x87],
    ['a/b', 'a/b', 0x87],
  ])('client ID %s as a placeholder for %s gives code %i', async (clientId, level, code) => {
    expect(await publish(await logIn('alice', { clientId }), `plant/status/${level}`)).toBe(code);
  });

  it('keeps internal topics closed, even to an administrator', async () => {
    const root = await subscriber('root', '$replay/earliest/__mqtt_sessions/#', persistent('internal'));
    expect(await publish(root, '__mqtt_sessions/a')).toBe(0x90);
    await expectIdle(root);
  });

  it('applies the rules to direct publishes and local subscriptions', async () => {
    const messaging = running.broker.messaging!;
    const alice = { ...TEST_ACTOR, name: 'alice' };
    const message = { payload: Buffer.from('x'), qos: 1, retain: false, userProperties: [] } as const;
    const refusal = async (topic: string) =>
      (await messaging.publisher.publish(alice, { ...message, topic })).refused;
    expect([await refusal('plant/alice/a'), await refusal('plant/bob/a')]).toEqual([undefined, 'forbidden']);
    expect((await messaging.subscribe(alice, 'plant/bob/#', undefined)).refused).toBe('forbidden');
  });

  it('does not restrict the embedding process', async () => {
    const polylog = await startPolylog({
      workingDirectory: directory.path,
      config: {
        server: { data_dir: 'embedded' },
        listener: [{ name: 'mqtt', protocol: 'mqtt', bind: '127.0.0.1:0', auth: ['plain'] }],
      },
    });
    onTestFinished(() => polylog.close());
    const messages = await polylog.subscribe('#');
    await polylog.publish('any/topic', 'x');
    expect((await messages[Symbol.asyncIterator]().next()).value).toMatchObject({ topic: 'any/topic' });
  });
});

describe('delivery', () => {
  it('refuses filters that match nothing readable', async () => {
    const filters = [
      'plant/bob/#',
      '$share/g/plant/bob/#',
      '$replay/earliest/plant/bob/#',
      '$SYS/#',
      '$share/g/$SYS/#',
    ];
    expect(await subscribe(await logIn('alice'), ...filters)).toEqual(filters.map(() => 0x87));
  });

  it('filters live messages and follows rule changes', async () => {
    const alice = await subscriber('alice', 'plant/+/live/#');
    await publishAsAdmin(['plant/bob/live', 'plant/alice/live']);
    expect(await receive(alice)).toEqual(['plant/alice/live']);
    await addRule('alice', 'deny', 'plant/alice/live');
    await addRule('alice', 'allow', 'plant/bob/live');
    await publishAsAdmin(['plant/alice/live', 'plant/bob/live']);
    expect(await receive(alice)).toEqual(['plant/bob/live']);
  });

  it('filters a replay', async () => {
    await publishAsAdmin(['plant/bob/replay', 'plant/alice/replay']);
    expect(await receive(await subscriber('alice', '$replay/earliest/plant/+/replay'))).toEqual([
      'plant/alice/replay',
    ]);
  });

  it('filters retained messages', async () => {
    await publishAsAdmin(['plant/bob/retained', 'plant/alice/marker'], true);
    const alice = await logIn('alice');
    expect(await subscribe(alice, 'plant/+/retained', 'plant/alice/marker')).toEqual([1, 1]);
    expect(await receive(alice)).toEqual(['plant/alice/marker']);
  });

  it('filters the resends and the backlog of a resumed session', async () => {
    const alice = await subscriber('alice', 'plant/+/resume/+', persistent('resume'));
    await publishAsAdmin(['plant/alice/resume/revoked', 'plant/alice/resume/resent']);
    await receive(alice, 2);
    await disconnect(alice);
    await publishAsAdmin(['plant/bob/resume/a', 'plant/alice/resume/revoked', 'plant/alice/resume/queued']);
    await addRule('alice', 'deny', 'plant/alice/resume/revoked');
    expect(await receive(await logIn('alice', persistent('resume')), 2)).toEqual([
      'plant/alice/resume/resent',
      'plant/alice/resume/queued',
    ]);
  });

  it('filters current and periodic $SYS values', async () => {
    const topic = '$SYS/broker/bytes/sent';
    await addRule('alice', 'allow', topic);
    const shared = await subscriber('alice', '$share/g/$SYS/#');
    expect(await receive(await subscriber('alice', '$SYS/#'), 2)).toEqual([topic, topic]);
    expect(await receive(shared)).toEqual([topic]);
  });
});

describe('a persistent session that may read none of its subscriptions', () => {
  /** Returns a function that lifts the denial. */
  async function denyAlice(name: string) {
    const id = await addRule('alice', 'deny', name);
    return () => running.hub.rules.remove(TEST_ACTOR, [id]);
  }

  /** Resolves once the dispatcher has passed the message. */
  async function publishAndDispatch(topic: string): Promise<void> {
    const root = await subscriber('root', topic);
    await publishAsAdmin([topic]);
    await receive(root);
  }

  it.each([
    ['own', ''],
    ['group', '$share/held/'],
  ])('keeps its in-flight, queued and new messages, also across a restart (%s)', async (id, prefix) => {
    const topics = ['sent', 'queued', 'new'].map((name) => `plant/alice/${id}/${name}`);
    const first = await subscriber('alice', `${prefix}plant/alice/${id}/+`, persistent(id));
    await publishAsAdmin([topics[0]]);
    await receive(first);
    await disconnect(first);
    await publishAsAdmin([topics[1]]);
    const allow = await denyAlice(`plant/alice/${id}/#`);
    const early = await logIn('alice', persistent(id));
    await publishAndDispatch(topics[2]);
    await expectIdle(early);
    await disconnect(early);
    await restart();
    const alice = await logIn('alice', persistent(id));
    await expectIdle(alice);
    await allow();
    expect(await receive(alice, 3)).toEqual(topics);
  });

  it('keeps its position when it loses access while connected, and when it then reconnects', async () => {
    const first = await subscriber('alice', 'plant/alice/lost/+', persistent('lost'));
    const allow = await denyAlice('plant/alice/lost/#');
    await publishAndDispatch('plant/alice/lost/1');
    await disconnect(first);
    const alice = await logIn('alice', persistent('lost'));
    expect(await subscribe(alice, 'plant/alice/lost/+')).toEqual([0x87]);
    await publishAndDispatch('plant/alice/lost/2');
    await allow();
    expect(await receive(alice, 2)).toEqual(['plant/alice/lost/1', 'plant/alice/lost/2']);
  });

  it.each(['', '$share/moved/'])('continues with a readable subscription "%s…"', async (prefix) => {
    const alice = await subscriber('alice', 'plant/alice/old', persistent(`moved${prefix.length}`));
    await denyAlice('plant/alice/old');
    await publishAndDispatch('plant/alice/old');
    expect(await subscribe(alice, `${prefix}plant/alice/moved`)).toEqual([1]);
    await publishAsAdmin(['plant/alice/moved']);
    expect(await receive(alice)).toEqual(['plant/alice/moved']);
  });
});

describe('a shared subscription', () => {
  it('sends each message to a member that may read it, and skips it if there is none', async () => {
    const alice = await subscriber('alice', '$share/g/plant/+/shared');
    const bob = await subscriber('bob', '$share/g/plant/+/shared');
    await publishAsAdmin(['nobody', 'alice', 'alice', 'bob'].map((user) => `plant/${user}/shared`));
    expect(await receive(alice, 2)).toEqual(['plant/alice/shared', 'plant/alice/shared']);
    expect(await receive(bob)).toEqual(['plant/bob/shared']);
    await disconnect(alice);
    await publishAsAdmin(['plant/bob/shared']);
    expect(await receive(bob)).toEqual(['plant/bob/shared']);
  });

  it('keeps unacknowledged and new messages for an offline member, also across a restart', async () => {
    const filter = '$share/g/plant/+/kept/+';
    const alice = await subscriber('alice', filter, persistent('kept'));
    await subscriber('bob', filter);
    await publishAsAdmin(['plant/alice/kept/1']);
    await receive(alice);
    await disconnect(alice);
    await restart();
    const bob = await subscriber('bob', filter);
    await publishAsAdmin(['plant/alice/kept/2']);
    await expectIdle(bob);
    expect((await receive(await logIn('alice', persistent('kept')), 2)).sort()).toEqual([
      'plant/alice/kept/1',
      'plant/alice/kept/2',
    ]);
  });

  it('delivers past a message that only an offline member may read', async () => {
    const filter = '$share/g/plant/+/past';
    await disconnect(await subscriber('alice', filter, persistent('past')));
    const bob = await subscriber('bob', filter);
    await publishAsAdmin(['plant/alice/past', 'plant/bob/past']);
    expect(await receive(bob)).toEqual(['plant/bob/past']);
    await disconnect(bob);
    expect(await receive(await logIn('alice', persistent('past')))).toEqual(['plant/alice/past']);
  });

  it('reserves a share name that a group rule names, also against existing members', async () => {
    const filter = '$share/backend/plant/+/reserved';
    const alice = await subscriber('alice', filter);
    await addRule('bob', 'allow', 'plant/+/reserved');
    await addRule('bob', 'allow', '$share/backend', { kind: 'group', operations: ['read'] });
    await addRule('*', 'allow', '$share/own-{user}', { kind: 'group', operations: ['read'] });
    const bob = await subscriber('bob', filter);
    const names = ['backend', 'backend2', 'own-alice', 'own-bob'];
    expect(await subscribe(alice, ...names.map((name) => `$share/${name}/plant/alice/x`))).toEqual([
      0x87, 1, 1, 0x87,
    ]);
    const topics = ['plant/alice/reserved', 'plant/alice/reserved'];
    await publishAsAdmin(topics);
    expect(await receive(bob, 2)).toEqual(topics);
  });

  it('excludes only the denied user from a share name without an allow rule', async () => {
    await addRule('alice', 'deny', '$share/d', { kind: 'group', operations: ['read'] });
    expect(await subscribe(await logIn('alice'), '$share/d/plant/+/d')).toEqual([0x87]);
    await subscriber('bob', '$share/d/plant/+/d');
  });

  it('releases a held message when a connected member gains access', async () => {
    await disconnect(await subscriber('alice', '$share/g/plant/+/gained', persistent('gained')));
    const bob = await subscriber('bob', '$share/g/plant/+/gained');
    await publishAsAdmin(['plant/alice/gained']);
    await addRule('bob', 'allow', 'plant/alice/gained');
    expect(await receive(bob)).toEqual(['plant/alice/gained']);
  });

  it.each([
    ['revoked', () => addRule('alice', 'deny', 'plant/alice/revoked')],
    ['deleted', () => running.broker.messaging!.sessions.end('deleted')],
  ])('stops waiting for an offline member that is %s', async (name, remove) => {
    await disconnect(await subscriber('alice', `$share/g/plant/+/${name}`, persistent(name)));
    const bob = await subscriber('bob', `$share/g/plant/+/${name}`);
    const message = {
      topic: `plant/alice/${name}`,
      payload: Buffer.from('x'),
      qos: 1,
      retain: false,
      userProperties: [],
    } as const;
    // One message more than a group sets aside.
    await Promise.all(
      Array.from({ length: 1001 }, () =>
        running.broker.messaging!.publisher.publish({ ...TEST_ACTOR, name: 'root' }, message),
      ),
    );
    await publishAsAdmin([`plant/bob/${name}`]);
    await expectIdle(bob);
    await remove();
    expect(await receive(bob)).toEqual([`plant/bob/${name}`]);
  });
});

describe('a will', () => {
  const will = (topic: string, willDelayInterval = 0) => ({
    will: { topic, payload: 'x', properties: { willDelayInterval } },
  });

  it('is checked at CONNECT, before a takeover', async () => {
    const first = await logIn('alice', { clientId: 'will' });
    expect((await logIn('alice', { clientId: 'will', ...will('plant/bob/will') })).connack.reasonCode).toBe(
      0x87,
    );
    await expectIdle(first);
  });

  it('is checked again at publication', async () => {
    const root = await subscriber('root', 'plant/alice/will/+');
    const clients = [
      await logIn('alice', will('plant/alice/will/1')),
      await logIn('alice', will('plant/alice/will/2')),
    ];
    await addRule('alice', 'deny', 'plant/alice/will/1');
    for (const client of clients) await disconnect(client, 0x04);
    expect(await receive(root)).toEqual(['plant/alice/will/2']);
  });

  it('is checked with its user and client ID after a restart', async () => {
    for (const id of ['w1', 'w2'])
      await logIn('alice', { ...persistent(id), ...will(`plant/status/${id}`, 500) });
    await restart();
    await addRule('alice', 'deny', 'plant/status/w1');
    const root = await subscriber('root', 'plant/status/+');
    for (const id of ['w1', 'w2']) await running.broker.messaging!.sessions.end(id);
    expect(await receive(root)).toEqual(['plant/status/w2']);
  });
});

describe('a session', () => {
  async function expectOwnedByAlice(clientId: string): Promise<void> {
    for (const other of [credentials('bob'), credentials('root'), {}]) {
      for (const options of [{ clientId }, persistent(clientId)]) {
        expect((await connect(running.port('mqtt'), { ...other, ...options })).connack.reasonCode).toBe(0x87);
      }
    }
  }

  it.each([{ clientId: 'clean' }, persistent('persistent')])(
    'can be taken over only by its user ($clientId)',
    async (options) => {
      const alice = await logIn('alice', options);
      await expectOwnedByAlice(options.clientId);
      await expectIdle(alice);
      await disconnect(await logIn('alice', { clientId: options.clientId }));
      expect(await alice.end()).toMatchObject([{ reasonCode: 0x8e }]);
      expect((await logIn('bob', options)).connack).toMatchObject({ reasonCode: 0, sessionPresent: false });
    },
  );

  it('goes to exactly one of two users that connect at once', async () => {
    const clients = await Promise.all(['alice', 'bob'].map((user) => logIn(user, persistent('race'))));
    expect(clients.map(({ connack }) => connack.reasonCode).sort()).toEqual([0, 0x87]);
  });

  it('keeps its owner across restarts, and is adopted by the first authenticated user if it has none', async () => {
    await logIn('alice', persistent('owned'));
    await restart(listener('mqtt', ''));
    expect((await logIn('bob', persistent('owned'))).connack.sessionPresent).toBe(true);
    await logIn('bob', persistent('unowned'));
    await restart();
    await expectOwnedByAlice('owned');
    await disconnect(await connect(running.port('mqtt'), persistent('unowned')));
    for (const id of ['owned', 'unowned']) {
      const alice = await logIn('alice', persistent(id));
      expect(alice.connack.sessionPresent).toBe(true);
      await disconnect(alice);
    }
    await expectOwnedByAlice('unowned');
  });
});
