// Once a hub uses customers, each has its own client IDs and shared subscriptions, also those that it stored earlier.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import type { Broker } from '../../../src/lifecycle/running-broker.ts';
import { StoredCustomerUse } from '../../../src/security/customer-use.ts';
import { openMetaStore } from '../../../storage/index.ts';
import { Fleet, POLL } from '../../end-to-end/added-fleet.ts';
import { startCluster } from '../../helpers/cluster.ts';
import { type Connected, publish, subscribe } from '../../helpers/mqtt-operations.ts';
import { startSecureHub } from '../../helpers/secure-hub.ts';
import { newDirectory } from '../backup/points/fixture.ts';
import { jwksText, rule } from './fixture.ts';

const listener = (name: string, protocol: string) =>
  `[[listener]]\nname = "${name}"\nprotocol = "${protocol}"\nbind = "127.0.0.1:0"\nauth = ["plain"]\n`;
const user = (name: string) => `[[user]]\nname = "${name}"\npassword = "secret"\n`;

const PLAIN_TOML = `${listener('mqtt', 'mqtt')}${listener('api', 'http')}
[mqtt]
receipts_topic = "receipts"
client_events_topic = "presence"
[[topic]]
name = "news"
partitions = 2
${['backend', 'acme/ann', 'acme/bob', 'borg/ann', 'service', 'admin'].map(user).join('')}role = "admin"
${rule('*', 'read', 'news/#')}${rule('*', 'write', 'news/#')}${rule('*', 'read', 'response/{client_id}/#')}
${rule('*', 'write', 'news-of/{client_id}')}${rule('backend', 'write', 'response/#')}${rule('backend', 'read', 'receipts/#')}${rule('backend', 'read', 'presence/#')}
[[access]]
user = "service"
allow = ["write"]
client_id = "service*"
[[access]]
user = "backend"
allow = ["read"]
group = "$share/reserved"
`;

const DEVICE_RULE = rule('*', 'read', 'readings/{device}/#');
const TOML = PLAIN_TOML + DEVICE_RULE;

const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 600 } };
const NOT_AUTHORIZED = 0x87;
const numbers = (count: number, from = 0) => Array.from({ length: count }, (_, index) => `${from + index}`);
const payloadsOf = ({ received }: Connected) =>
  received.flatMap((packet) => (packet.cmd === 'publish' ? `${packet.payload}` : []));
const pollPayloads = (...clients: Connected[]) =>
  expect.poll(() => clients.flatMap(payloadsOf).sort((left, right) => +left - +right), POLL);

class Site extends Fleet {
  connect(name: string, clientId: string, fields: object = PERSISTENT): Promise<Connected> {
    return this.logIn(name, { clientId, ...fields }, 5);
  }

  async member(name: string, clientId: string, filter: string): Promise<Connected> {
    const client = await this.connect(name, clientId);
    await subscribe(client, filter);
    return client;
  }

  async send(topic: string, payloads: string[]): Promise<void> {
    const sender = await this.connect('backend', '', { clean: true });
    for (const payload of payloads) await publish(sender, topic, { payload });
  }
}

describe.each([1, 3])('on %i node(s)', (nodeCount) => {
  let brokers: Broker[];
  let stop: () => Promise<unknown>;
  const site = new Site(() => brokers);
  beforeAll(async () => {
    if (nodeCount === 1) {
      const hub = await startSecureHub(TOML);
      [brokers, stop] = [[hub.broker], hub.stop];
    } else {
      const cluster = await startCluster({ toml: `anonymous = true\n${TOML}` });
      [brokers, stop] = [cluster.nodes.map(({ broker }) => broker), () => cluster.stop()];
    }
  }, 60_000);
  afterAll(() => stop());

  test('two customers and the backend each keep a session named node-red', async () => {
    const ids = { 'acme/ann': '~acme~node-red', backend: 'node-red', 'borg/ann': '~borg~node-red' };
    for (const [index, [name, id]] of Object.entries(ids).entries()) {
      const client = await site.member(name, 'node-red', `news/own/${index}`);
      expect(client.connack, name).toMatchObject({ reasonCode: 0, sessionPresent: false });
      await site.leave(client, id);
    }
    for (const index of numbers(3)) await site.send(`news/own/${index}`, [index]);
    const clients: Connected[] = [];
    for (const name of Object.keys(ids)) clients.push(await site.connect(name, 'node-red'));
    await expect.poll(() => clients.map(payloadsOf), POLL).toEqual([['0'], ['1'], ['2']]);
    for (const [name, id] of Object.entries(ids))
      expect(await site.get(`mqtt/devices/${id}`)).toMatchObject({ connected: true, user: name });
    expect((await site.connect('acme/bob', 'node-red')).connack.reasonCode).toBe(NOT_AUTHORIZED);
  });

  test("nobody can choose a customer's qualified ID, or a reserved one", async () => {
    const own = await site.member('acme/ann', 'app', 'news/app');
    for (const name of ['backend', 'admin'])
      expect((await site.connect(name, '~acme~app')).connack.reasonCode, name).toBe(0x85);
    expect((await site.connect('borg/ann', '~acme~app')).connack.sessionPresent).toBe(false);
    expect((await site.connect('acme/ann', 'service-1')).connack.reasonCode).toBe(NOT_AUTHORIZED);
    for (const id of ['acme/app', '~app', 'acme~app'])
      expect((await site.connect('backend', id)).connack.reasonCode, id).toBe(0);
    await site.send('news/app', ['1']);
    await pollPayloads(own).toEqual(['1']);
  });

  test("a rule with {client_id} gives no customer another's topics", async () => {
    const asking = { clean: true, properties: { requestResponseInformation: true } };
    const clients: Connected[] = [];
    for (const name of ['backend', 'acme/ann', 'borg/ann'])
      clients.push(await site.connect(name, 'rpc', asking));
    const prefixes = clients.map(({ connack }) => connack.properties!.responseInformation!);
    expect(prefixes).toEqual(['response/rpc/', 'response/~acme~rpc/', 'response/~borg~rpc/']);
    for (const client of clients) await subscribe(client, 'response/#');
    for (const [index, prefix] of prefixes.entries()) await site.send(`${prefix}1`, [`${index}`]);
    for (const prefix of prefixes) await site.send(`${prefix}1`, ['9']);
    await expect.poll(() => clients.map(payloadsOf), POLL).toEqual(numbers(3).map((own) => [own, '9']));
    await site.polylog('access test acme/ann read --mqtt response/~acme~rpc/1 --client-id rpc');
    await site.polylog('access test acme/ann read --mqtt response/rpc/1 --client-id rpc', 1);
  });

  test('receipts, client events and No Local tell the customers apart', async () => {
    const [acme, borg] = [await site.connect('acme/ann', 'hmi'), await site.connect('borg/ann', 'hmi')];
    await subscribe(acme, { topic: 'news/hmi', qos: 1, nl: true });
    await publish(acme, 'news/hmi', { payload: 'own' });
    const properties = { userProperties: { 'polylog.receipt': 'first' } };
    await publish(borg, 'news/hmi', { payload: 'other', properties });
    const { payload, messageId } = await acme.expect('publish');
    expect(`${payload}`).toBe('other');
    acme.send({ cmd: 'puback', messageId: messageId! });
    await site.expectReceipts('~acme~hmi', 'first acknowledged');
    const events = await site.history('presence/~borg~hmi');
    await expect
      .poll(() => events().map((event) => JSON.parse(`${event.payload}`)), POLL)
      .toMatchObject([{ event: 'connected', clientId: '~borg~hmi', user: 'borg/ann' }]);
  });

  test("a customer's client resumes the session of its assigned ID", async () => {
    const { connack } = await site.connect('acme/ann', '', { ...PERSISTENT, clean: true });
    const assigned = connack.properties!.assignedClientIdentifier!;
    expect(assigned).toMatch(/^auto-/);
    expect((await site.connect('borg/ann', assigned)).connack.sessionPresent).toBe(false);
    expect((await site.connect('acme/ann', assigned)).connack.sessionPresent).toBe(true);
  });

  test('the backend and each customer get all messages of $share/g, divided among their members', async () => {
    const filter = '$share/g/news/jobs/#';
    const backend = await site.member('backend', 'worker', filter);
    const borg = await site.member('borg/ann', 'worker', filter);
    const acme = [
      await site.member('acme/ann', 'worker', filter),
      await site.member('acme/bob', 'other', filter),
    ];
    await site.send('news/jobs/1', numbers(20));
    for (const members of [[backend], [borg], acme]) await pollPayloads(...members).toEqual(numbers(20));
    expect(acme.map((member) => payloadsOf(member).length)).toEqual([10, 10]);
  });

  test("a customer's group keeps its backlog, and ends with its last member", async () => {
    const filter = '$share/g/news/later';
    await site.leave(await site.member('acme/ann', 'later', filter), '~acme~later');
    const backend = await site.member('backend', 'later', filter);
    await site.send('news/later', numbers(3));
    await pollPayloads(backend).toEqual(numbers(3));
    await pollPayloads(await site.connect('acme/ann', 'later')).toEqual(numbers(3));
    const fresh = await site.connect('acme/ann', 'later', { clean: true });
    await subscribe(fresh, filter);
    await site.send('news/later', ['7']);
    await expect.poll(() => payloadsOf(fresh), POLL).toContain('7');
  });

  test("a reserved share name stays reserved, and nobody can name a customer's group", async () => {
    for (const [name, filter] of [
      ['acme/ann', '$share/reserved/news/#'],
      ['backend', '$share/~acme~g/news/#'],
      ['borg/ann', '$share/~acme~g/news/#'],
    ] as const) {
      const client = await site.connect(name, '', { clean: true });
      client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: filter, qos: 1 }] });
      expect((await client.expect('suback')).granted, name).toEqual([NOT_AUTHORIZED]);
    }
  });
});

const OLD_FILTER = '$share/g/news/old';

/** Leaves a backlog in a customer's session, and in a group of the backend and two customers. */
async function storeOldSessions(site: Site): Promise<void> {
  await site.leave(await site.member('acme/ann', 'node-red', 'news/plain'), 'node-red');
  for (const name of ['backend', 'acme/ann', 'borg/ann'])
    await site.leave(await site.member(name, name.slice(0, 4), OLD_FILTER), name.slice(0, 4));
  await site.send('news/plain', ['1']);
  await site.send('news/old', numbers(4));
}

async function expectOldSessions(site: Site): Promise<void> {
  const borg = await site.connect('borg/ann', 'node-red');
  expect(borg.connack).toMatchObject({ reasonCode: 0, sessionPresent: false });
  const acme = await site.connect('acme/ann', 'node-red');
  expect(acme.connack.sessionPresent).toBe(true);
  await pollPayloads(acme).toEqual(['1']);
  const members: Connected[] = [];
  for (const name of ['backend', 'acme/ann', 'borg/ann']) {
    members.push(await site.connect(name, name.slice(0, 4)));
    await pollPayloads(members.at(-1)!).toEqual(numbers(4));
  }
  await site.send('news/old', numbers(4, 4));
  for (const member of members) await pollPayloads(member).toEqual(numbers(8));
  await site.polylog('sessions delete node-red');
  for (const name of ['acme/ann', 'backend'])
    expect((await site.connect(name, 'node-red')).connack).toMatchObject({
      reasonCode: 0,
      sessionPresent: false,
    });
}

test('a single node keeps the sessions and backlogs that it stored under unqualified names', async () => {
  const directory = newDirectory();
  let hub = await startSecureHub(PLAIN_TOML, { directory });
  onTestFinished(() => hub.stop());
  const site = new Site(() => [hub.broker]);
  await storeOldSessions(site);
  await hub.stop();
  // The second start reads the groups that the first one has separated.
  await (await startSecureHub(TOML, { directory })).stop();
  hub = await startSecureHub(TOML, { directory });
  await expectOldSessions(site);
});

let probeCount = 0;

/** Whether `acme/ann` connects under a qualified ID, on each node. */
async function qualifies(site: Site, nodeCount = 1): Promise<boolean[]> {
  const asking = { clean: true, properties: { requestResponseInformation: true } };
  const results: boolean[] = [];
  while (results.length < nodeCount) {
    const { connack } = await site.connect('acme/ann', `probe-${probeCount++}`, asking);
    results.push(connack.properties!.responseInformation!.includes('~acme~'));
  }
  return results;
}

async function startSite(nodeCount: number) {
  if (nodeCount === 1) {
    const hub = await startSecureHub(PLAIN_TOML);
    onTestFinished(() => hub.stop());
    return { site: new Site(() => [hub.broker]), logged: () => hub.logged, cluster: undefined };
  }
  const cluster = await startCluster({ toml: `anonymous = true\n${PLAIN_TOML}` });
  onTestFinished(() => cluster.stop());
  const site = new Site(() => cluster.nodes.map(({ broker }) => broker));
  return { site, logged: () => cluster.nodes.flatMap(({ logged }) => logged), cluster };
}

const FIRST_USE = /^warning: The hub now uses customers.*: acme\/ann, acme\/bob, borg\/ann\. /;

describe.each([1, 3])('without customers, on %i node(s)', { timeout: 60_000 }, (nodeCount) => {
  test('a slash means nothing, until the first {device} rule separates the open groups', async () => {
    const { site, logged, cluster } = await startSite(nodeCount);
    await site.polylog('quotas set @devices --producer-byte-rate 100000');
    await cluster?.settled();
    const meter = site.broker.hub.quotas.meter({ name: 'acme/ann', listener: '', remoteAddress: '' }, 'gw-1');
    expect(meter.rate('producer_byte_rate')).toBe(Infinity);
    const gateway = await site.logIn('acme/ann', { clientId: 'gw-1', clean: true }, 4);
    await publish(gateway, 'news-of/gw-1', { payload: '1' });
    expect(await site.polylog('consume news-of --format %v')).toBe('1\n');

    await storeOldSessions(site);
    expect((await site.connect('borg/ann', 'node-red')).connack.reasonCode).toBe(NOT_AUTHORIZED);
    const filter = '$share/g/news/live';
    const clean = await site.connect('borg/ann', 'live-3', { clean: true });
    await subscribe(clean, filter);
    const live = [
      await site.member('backend', 'live-1', filter),
      await site.member('acme/ann', 'live-2', filter),
      clean,
    ];
    await site.send('news/live', numbers(9));
    await pollPayloads(...live).toEqual(numbers(9));
    expect(logged().join()).not.toContain('customers-in-use');

    expect((await site.outputOf('access allow * read --mqtt news/more')).err).toBe('');
    expect((await site.outputOf('access allow * read --mqtt readings/{device}/#')).err).toMatch(FIRST_USE);
    expect((await site.outputOf('access allow * read --mqtt status/{device}/#')).err).toBe('');
    await cluster?.settled();
    await site.send('news/live', numbers(10, 10));
    // The members acknowledge nothing, so their groups may also repeat the earlier messages.
    for (const member of live)
      await expect
        .poll(
          () =>
            payloadsOf(member)
              .filter((value) => +value >= 10)
              .sort(),
          POLL,
        )
        .toEqual(numbers(10, 10));
    expect(logged().join()).toMatch(
      /warn customers-in-use .*"users":\["acme\/ann","acme\/bob","borg\/ann"\]/,
    );
    expect(meter.rate('producer_byte_rate')).toBe(100_000);
    await expectOldSessions(site);
  });

  test('an assignment starts the use of customers', async () => {
    const { site, cluster } = await startSite(nodeCount);
    await site.add('truck');
    expect((await site.outputOf('devices assign truck --none')).err).toBe('');
    expect(await qualifies(site, nodeCount)).not.toContain(true);
    expect((await site.outputOf('devices assign truck --customer borg')).err).toMatch(FIRST_USE);
    await cluster?.settled();
    expect(await qualifies(site, nodeCount)).not.toContain(false);
  });
});

const CLAIM =
  '[security.jwt]\nissuer = "idp"\naudience = "hub"\njwks_file = "jwks.json"\ncustomer_claim = "org"\n';

test.for([DEVICE_RULE, CLAIM])('the use of customers outlasts a reload with %j', async (cause) => {
  const directory = newDirectory();
  writeFileSync(join(directory, 'jwks.json'), await jwksText());
  let hub = await startSecureHub(PLAIN_TOML, { directory });
  onTestFinished(() => hub.stop());
  const site = new Site(() => [hub.broker]);
  for (const toml of [PLAIN_TOML + cause, PLAIN_TOML]) {
    await hub.reload(toml);
    expect(await qualifies(site)).toEqual([true]);
  }
  await hub.stop();
  hub = await startSecureHub(PLAIN_TOML, { directory });
  expect(await qualifies(site)).toEqual([true]);
});

test('the stored mark of customers is read', async () => {
  const directory = newDirectory();
  await (await startSecureHub(PLAIN_TOML, { directory })).stop();
  const metaStore = await openMetaStore(join(directory, 'data/meta'));
  const put = JSON.parse(
    readFileSync(join(import.meta.dirname, '../../fixtures/customer-use-1.json'), 'utf8'),
  );
  await metaStore.transact({ put }).finally(() => metaStore.close());
  const hub = await startSecureHub(PLAIN_TOML, { directory });
  onTestFinished(() => hub.stop());
  expect(await qualifies(new Site(() => [hub.broker]))).toEqual([true]);
});

test.for(['session', 'group'])('a qualified %s of release 0.12.0 keeps the customers apart', async (kind) => {
  const directory = newDirectory();
  let hub = await startSecureHub(PLAIN_TOML, { directory });
  onTestFinished(() => hub.stop());
  const site = new Site(() => [hub.broker]);
  if (kind === 'group') await site.leave(await site.member('acme/ann', 'app', 'news/plain'), 'app');
  const asInOldRelease = [
    vi.spyOn(StoredCustomerUse.prototype, 'isUsed', 'get').mockReturnValue(true),
    vi.spyOn(StoredCustomerUse.prototype, 'start').mockReturnValue(),
  ];
  await site
    .member('acme/ann', 'app', kind === 'group' ? OLD_FILTER : 'news/plain')
    .then(hub.stop)
    .finally(() => asInOldRelease.map((spy) => spy.mockRestore()));
  hub = await startSecureHub(PLAIN_TOML, { directory });
  expect(await qualifies(site)).toEqual([true]);
  expect((await site.connect('acme/ann', 'app')).connack.sessionPresent).toBe(true);
});

test.for([false, true])(
  'a cluster qualifies as 0.12.0 does until it is upgraded, and then if it has stored such a session (%s)',
  { timeout: 60_000 },
  async (hasSession) => {
    const { site, cluster } = await startSite(3);
    await cluster!.lowerFeatureLevel();
    expect(await qualifies(site, 3)).toEqual([true, true, true]);
    if (hasSession) await site.connect('borg/ann', 'node-red');
    await site.polylog('cluster upgrade');
    await cluster!.settled();
    expect(await qualifies(site, 3)).toEqual([hasSession, hasSession, hasSession]);
  },
);
