import { describe, expect, test, vi } from 'vitest';
import { eventually } from '../../helpers/wait.ts';
import { MODES, startFleet } from '../customers/fixture.ts';
import { filesWithSecrets, kafkaOf, recordsOf, TOML, writeHistory } from './fixture.ts';
import { eraseOneDevice, topicsOf } from './one-device.ts';

test('names the Parquet sinks that have the topics of a device', { timeout: 120_000 }, async () => {
  const sink = (name: string, topic: string) =>
    `[[sink]]\nname = "${name}"\ntopics = ["${topic}"]\nurl = "file:///polylog-missing/${name}"\n`;
  const fleet = await startFleet(MODES[0], { toml: TOML + sink('lake', 'read*') + sink('other', 'orders') });
  await writeHistory(fleet);
  const { out } = await fleet.polylog('devices erase a-1');
  expect(out).toContain('the Parquet files of sink "lake" in file:///polylog-missing/lake');
  expect(out).not.toContain('sink "other"');
});

// erase.slow.test.ts runs this on one node.
test.for(MODES.slice(1))(
  'erases every kind of message of one device (%s)',
  { timeout: 120_000 },
  eraseOneDevice,
);

describe.each(MODES)('%s', { timeout: 120_000 }, (mode) => {
  test('a move with --erase shows the new customer only later messages', async () => {
    const fleet = await startFleet(mode);
    const [acme, borg] = [await fleet.person('acme'), await fleet.person('borg')];
    const [ann, bob] = [await acme.connect(), await borg.connect()];
    for (const person of [ann, bob]) await person.subscribeAsync(['readings/#', 'status/#'], { qos: 1 });
    const first = await fleet.device('a-1');
    await first.publishAsync('status/a-1', 'old', { qos: 1, retain: true });
    await ann.receives('status/a-1 old');
    await first.endAsync();
    await ann.publishAsync('commands/a-1/door', 'old', { qos: 1 });
    await ann.publishAsync('commands/a-1/limit', 'old', { qos: 1, retain: true });
    await ann.publishAsync('$delayed/3600/commands/a-1/horn', 'old', { qos: 1 });

    // An open transaction holds the erasure up.
    const producer = kafkaOf(fleet.nodes[0]).producer({ transactionalId: 'open', maxInFlightRequests: 1 });
    await producer.connect();
    const transaction = await producer.transaction();
    await transaction.send({ topic: 'readings', messages: [{ key: 'readings/a-1', value: 'old' }] });
    const assigning = fleet.polylog('devices assign a-1 --customer borg --erase');
    await eventually(async () => expect((await fleet.customers())['a-1']).toBe('borg'));
    const truck = await fleet.device('a-1');
    await truck.subscribeAsync('commands/a-1/#', { qos: 1 });
    await truck.publishAsync('status/a-1/pending', 'later', { qos: 1, retain: true });
    for (const person of [acme, borg])
      expect((await person.api('mqtt/last-values?filter=status/%23')).body.items ?? []).toEqual([]);
    await eventually(async () =>
      expect((await fleet.polylog('status')).out).toMatch(
        /erasure of 1 device waits: readings-\d has an open transaction/,
      ),
    );
    await transaction.commit();
    await producer.disconnect();
    expect(await assigning).toMatchObject({ exitCode: 0 });

    await truck.publishAsync('readings/a-1', 'new', { qos: 1 });
    await bob.receives('readings/a-1 new');
    await bob.subscribeAsync('status/a-1/#', { qos: 1 });
    await bob.receives('status/a-1/pending later');
    await bob.publishAsync('commands/a-1/door', 'new', { qos: 1 });
    await truck.receives('commands/a-1/door new');
    expect(truck.received).toEqual(['commands/a-1/door new']);
    expect(bob.received.join()).not.toContain('old');
    expect(ann.received).toEqual(['status/a-1 old']);
    expect((await recordsOf(fleet.nodes[0])).filter((record) => record.endsWith(' old'))).toEqual([]);
    expect(await topicsOf(fleet, 'delayed/messages')).toEqual([]);
  });
});

test.for(MODES)(
  'a session does not keep an erased message that it left unacknowledged (%s)',
  { timeout: 120_000 },
  async (mode) => {
    const fleet = await startFleet(mode);
    const truck = await fleet.device('a-1');
    await truck.publishAsync('status/a-1', 'SECRET retained', { qos: 1, retain: true });
    const login = { clientId: 'backend', clean: false, properties: { sessionExpiryInterval: 3600 } };
    let sent = '';
    const first = await fleet.device('admin', { ...login, customHandleAcks: () => {} });
    first.stream.on('data', (chunk) => {
      sent += chunk;
    });
    await first.subscribeAsync(['status/#', 'readings/#'], { qos: 1 });
    await truck.publishAsync('readings/a-1', 'SECRET live', { qos: 1 });
    await eventually(() => expect(sent).toMatch(/SECRET retained.*SECRET live/s));
    first.end(true);

    expect(await fleet.polylog('devices erase a-1 --yes')).toMatchObject({ exitCode: 0 });
    expect(await filesWithSecrets(fleet.cluster?.directory ?? fleet.directory)).toEqual([]);
    const received: string[] = [];
    await fleet.device('admin', {
      ...login,
      customHandleAcks: (_topic, payload, _packet, acknowledge) => {
        received.push(String(payload));
        acknowledge(0);
      },
    });
    await truck.publishAsync('readings/a-1', 'later', { qos: 1 });
    await eventually(() => expect(received).toContain('later'));
    expect(received).toEqual(['later']);
  },
);

test('a delayed message is covered before the cutoff is stored', async () => {
  const { erasures, clock } = (await startFleet('one node')).nodes[0].broker.hub;
  vi.spyOn(erasures, 'setCutoff').mockResolvedValue(undefined);
  await erasures.request(['a-1'], ['readings/{user}/#']);
  const covers = (topic: string) => erasures.coversDelayed(() => topic, clock.now());
  expect([covers('readings/a-1'), covers('readings/a-10')]).toEqual([true, false]);
});
