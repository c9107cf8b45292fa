// Each user's share of the hub's limits, and the caps of [[quota]], against a real hub.

import type { IConnectPacket } from 'mqtt-packet';
import { expect, it, onTestFinished } from 'vitest';
import { OVERFLOW_TOPIC } from '../../../../../protocols/mapping/overflow-topic.ts';
import { temporaryDirectory } from '../../../../helpers/hub-process.ts';
import { connect, publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { startSecureHub } from '../../../../helpers/secure-hub.ts';
import {
  credentials,
  disconnect,
  listener,
  persistent,
  USERS_AND_RULES,
} from '../../server/security/fixture.ts';
import { keysAfterConnect } from '../../sessions/persistence/sessions-fixture.ts';

const QUOTA_EXCEEDED = 0x97;
const config = (extra: string) =>
  `${listener('mqtt', 'auth = ["plain"]')}${USERS_AND_RULES}\n[topics]\nstate_partitions = 1\n${extra}`;

async function start(extra: string) {
  const directory = temporaryDirectory();
  let hub = await startSecureHub(config(extra), { directory: directory.path });
  onTestFinished(() => hub.stop().then(directory.remove));
  return {
    as: (user: string, fields: Partial<IConnectPacket> = {}) =>
      connect(hub.port('mqtt'), { ...credentials(user), ...fields }),
    reload: (text: string) => hub.reload(config(text)),
    logEnd: (topic: string) => hub.hub.topics.partition(topic, 0)?.logEndOffset,
    keysAfterConnect: (clientId: string) => keysAfterConnect(hub.hub, clientId),
    async restart() {
      await hub.stop();
      hub = await startSecureHub(config(extra), { directory: directory.path });
    },
  };
}

const retain = (bytes: number) => ({ retain: true, payload: Buffer.alloc(bytes, 'x') });
const numbered = (count: number, name: (index: number) => string) =>
  Array.from({ length: count }, (_, index) => name(index));

it('keeps caps on sessions, subscriptions and retained bytes across a restart, and follows a reload', async () => {
  const caps = (factor: number) =>
    `[[quota]]\nuser = "*"\nconnections_max = ${2 * factor}\nsessions_max = ${factor}\nsubscriptions_max = ${3 * factor}\nretained_bytes_max = "${factor}KiB"`;
  const hub = await start(caps(1));
  const stored = await hub.as('alice', persistent('stored'));
  expect(await subscribe(stored, 'plant/alice/a', 'plant/alice/b')).toEqual([1, 1]);
  expect(await publish(stored, 'plant/alice/r1', retain(600))).toBe(0);
  await disconnect(stored);
  await hub.restart();

  expect((await hub.as('alice', persistent('second'))).connack).toMatchObject({
    reasonCode: QUOTA_EXCEEDED,
    properties: { reasonString: expect.stringContaining('sessions_max') },
  });
  const alice = await hub.as('alice');
  expect(await subscribe(alice, 'plant/alice/c', 'plant/alice/d')).toEqual([1, QUOTA_EXCEEDED]);
  expect(await publish(alice, 'plant/alice/r2', retain(600))).toBe(QUOTA_EXCEEDED);
  // Replacing and clearing stay possible at the cap, and clearing frees it.
  expect(await publish(alice, 'plant/alice/r1', retain(700))).toBe(0);
  expect(await publish(alice, 'plant/alice/r1', retain(0))).toBe(0);
  expect(await publish(alice, 'plant/alice/r2', retain(600))).toBe(0);
  expect((await hub.as('alice', persistent('stored'))).connack.sessionPresent).toBe(true);
  expect((await hub.as('alice')).connack.reasonCode).toBe(QUOTA_EXCEEDED);
  // A device may replace its own half-open connection.
  expect((await hub.as('alice', persistent('stored'))).connack.reasonCode).toBe(0);

  const bob = await hub.as('bob', persistent('bob'));
  expect(await subscribe(bob, 'plant/bob/a')).toEqual([1]);
  expect(await publish(bob, 'plant/bob/r', retain(600))).toBe(0);

  await hub.reload(caps(2));
  expect((await hub.as('alice', persistent('second'))).connack.reasonCode).toBe(0);
  expect(await subscribe(alice, 'plant/alice/d')).toEqual([1]);
  expect(await publish(alice, 'plant/alice/r3', retain(600))).toBe(0);
});

it('reserves the last shared groups, retained messages and sessions for other users, also after a restart', async () => {
  const hub = await start('[mqtt]\nshared_groups_max = 10\nretained_count_max = 10\nsessions_max = 10');
  const groups = (user: string, from: number, count: number) =>
    numbered(count, (index) => `$share/g${from + index}/plant/${user}/a`);
  const alice = await hub.as('alice', persistent('s0'));
  expect(await subscribe(alice, ...groups('alice', 0, 10))).toEqual([...Array(9).fill(1), QUOTA_EXCEEDED]);
  for (let index = 0; index < 9; index++) await publish(alice, `plant/alice/${index}`, retain(1));
  await Promise.all(numbered(8, (index) => `s${index + 1}`).map((id) => hub.as('alice', persistent(id))));
  await hub.restart();
  const attempt = async (user: string) => {
    const client = await hub.as(user);
    const { connack } = await hub.as(user, persistent('last'));
    const [granted] = await subscribe(client, ...groups(user, 10, 1));
    return [connack.reasonCode, granted, await publish(client, `plant/${user}/last`, retain(1))];
  };
  expect(await attempt('alice')).toEqual([QUOTA_EXCEEDED, QUOTA_EXCEEDED, QUOTA_EXCEEDED]);
  expect(await attempt('bob')).toEqual([0, 1, 0]);
});

it("sends a user's publishes beyond its share of new topics to the overflow topic", async () => {
  const hub = await start(
    'auto_create_limit = 10\n[[access]]\nuser = "*"\nallow = ["write"]\nmqtt = "+/state"',
  );
  const alice = await hub.as('alice');
  for (let index = 0; index < 11; index++) expect(await publish(alice, `a${index}/state`)).toBe(0);
  expect([hub.logEnd('a8'), hub.logEnd('a9'), hub.logEnd(OVERFLOW_TOPIC)]).toEqual([1, undefined, 2]);
});

it('charges wills to the producer quota, and stores no will that the user may not publish', async () => {
  const hub = await start('[[quota]]\nuser = "alice"\nproducer_byte_rate = "1KiB"');
  const will = (topic: string) => ({
    will: { topic, payload: Buffer.alloc(60_000), qos: 1 as const, retain: true },
  });
  const bob = await hub.as('bob', { clientId: 'b', ...will('$SYS/broker/connection/b/state') });
  expect(bob.connack.reasonCode).toBe(0);
  expect(await hub.keysAfterConnect('b')).toEqual(['db']);
  expect((await hub.as('alice', will('plant/alice/w'))).connack.reasonCode).toBe(0);
  expect((await hub.as('alice', will('plant/alice/w'))).connack.reasonCode).toBe(QUOTA_EXCEEDED);
  // A device with a usual will gets no CONNACK, after which some clients would never reconnect.
  const usualWill = { will: { topic: 'plant/alice/w', payload: Buffer.from('offline') } };
  await expect(hub.as('alice', usualWill)).rejects.toThrow('the connection ended');
  expect((await hub.as('alice')).connack.reasonCode).toBe(0);
});
