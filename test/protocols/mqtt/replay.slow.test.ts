// Replay through the `polylog.from` user property or the `$replay` filter prefix.
import type { IPublishPacket } from 'mqtt-packet';
import { describe, expect, it } from 'vitest';
import { parseReplayStart, replayOffsets, splitReplayFilter } from '../../../protocols/mqtt/replay.ts';
import type { FakePartition } from '../../helpers/fake-mqtt-hub.ts';
import type { Connected } from '../../helpers/mqtt-operations.ts';
import { subscribeWith } from '../../helpers/mqtt-operations.ts';
import { setSystemZone } from '../../helpers/system-zone.ts';
import { turns } from '../../helpers/turns.ts';
import type { Serving } from './front-end-fixture.ts';
import { serve } from './front-end-fixture.ts';

const NOW_MS = 1_700_000_000_000;

describe('the replay start', () => {
  it.each([
    ['earliest', { offset: 0 }],
    ['0', { offset: 0 }],
    ['4711', { offset: 4711 }],
    ['@1699999999999', { timeMs: 1_699_999_999_999 }],
    ['-1h', { timeMs: NOW_MS - 3_600_000 }],
    ['-90s', { timeMs: NOW_MS - 90_000 }],
    ['-15m', { timeMs: NOW_MS - 900_000 }],
    ['-2d', { timeMs: NOW_MS - 172_800_000 }],
    ['-5ms', { timeMs: NOW_MS - 5 }],
    ['2023-11-14T22:13:20Z', { timeMs: NOW_MS }],
    ['2023-11-14T23:13:20.5+01:00', { timeMs: NOW_MS + 500 }],
    ['2023-11-14', { timeMs: 1_699_920_000_000 }],
  ])('%s is parsed', (text, start) => {
    expect(parseReplayStart(text, NOW_MS)).toEqual(start);
  });

  it.each(['', '-1', '1h', '-', '1e3', '9'.repeat(30), '2023-99-99', 'x', '-1h '])(
    '%j is invalid',
    (text) => {
      expect(parseReplayStart(text, NOW_MS)).toHaveProperty('message');
    },
  );

  it.each([
    ['$replay/-1h/a/+/b', 'a/+/b', '-1h'],
    ['$replay/earliest/#', '#', 'earliest'],
    ['$replay/earliest', '$replay/earliest', undefined],
    ['a/$replay/x', 'a/$replay/x', undefined],
  ])('is split from the filter %s', (filter, rest, from) => {
    expect(splitReplayFilter(filter)).toEqual({ filter: rest, from });
  });
});

/** Produces ten messages a minute apart, alternating between `a/0` and `a/1`. The last is a minute old. */
async function history(): Promise<Serving> {
  const broker = await serve();
  const { hub } = broker;
  for (let number = 0; number < 10; number++) {
    await hub.produce('a', { key: `a/${number % 2}`, value: `${number}` });
    hub.clock.advance(60_000);
  }
  return broker;
}

async function subscribe(client: Connected, topic: string, from?: string, qos: 0 | 1 = 1): Promise<unknown> {
  const properties = from === undefined ? {} : { userProperties: { 'polylog.from': from } };
  return (await subscribeWith(client, [{ topic, qos, rh: 2 }], properties))[0];
}

async function values(client: Connected, count: number): Promise<string> {
  const received: IPublishPacket[] = [];
  while (received.length < count) {
    const packet = await client.expect('publish');
    if (packet.qos > 0) client.send({ cmd: 'puback', messageId: packet.messageId! });
    received.push(packet);
  }
  return received.map(({ payload }) => payload.toString()).join('');
}

async function expectNothingMore(client: Connected): Promise<void> {
  await turns(5);
  client.send({ cmd: 'pingreq' });
  await client.expect('pingresp');
}

describe('a replay subscription', () => {
  it('reads ten digits as an offset if one matching log has reached it', async () => {
    const offset = NOW_MS / 1000;
    const log = (highWatermark: number) => ({
      highWatermark,
      logStartOffset: 0,
      offsetForTime: async () => ({ offset: 5 }),
    });
    const starts = async (...ends: number[]) => {
      const hub = { clock: { now: () => NOW_MS } };
      return [...(await replayOffsets(hub, { offset }, { partitions: ends.map(log) })).values()];
    };
    expect(await starts(10, offset)).toEqual([offset, offset]);
    expect(await starts(10, offset - 1)).toEqual([5, 5]);
  });

  it.each([
    ['seconds among the skipped offsets as a time', NOW_MS / 1000, 2e9, 5],
    ['seconds from a clock that is slightly fast as a time', NOW_MS / 1000 + 30, 2e9, 5],
    [
      'the offset of a stored record that looks like seconds as an offset',
      NOW_MS / 1000,
      NOW_MS / 1000,
      NOW_MS / 1000,
    ],
    [
      'the offset of a stored record that looks like milliseconds as an offset',
      1e12 + 15,
      1e12 + 10,
      1e12 + 15,
    ],
    ['the last skipped offset as an offset', 2e9 - 1, 2e9, 2e9 - 1],
  ])('after a restore reads %s', async (_title, number, endOffset, expected) => {
    const partition = {
      logStartOffset: 0,
      highWatermark: endOffset + 20,
      lostRanges: [{ offset: 10, endOffset }],
      offsetForTime: async () => ({ offset: 5 }),
    };
    const hub = { clock: { now: () => NOW_MS } };
    const start = parseReplayStart(String(number), NOW_MS);
    expect((await replayOffsets(hub, start, { partitions: [partition] })).get(partition)).toBe(expected);
  });

  it.each(['UTC', 'Etc/UTC', 'GMT'])('reads a time without a zone on a hub in %s', async (zone) => {
    setSystemZone(zone);
    const reader = await (await history()).client(5);
    expect(await subscribe(reader, 'a/#', new Date(NOW_MS + 8 * 60_000).toISOString().slice(0, -1))).toBe(1);
    expect(await values(reader, 2)).toBe('89');
  });

  it.each(['America/Los_Angeles', 'Europe/London'])(
    'refuses a time without a zone on a hub in %s',
    async (zone) => {
      setSystemZone(zone);
      const reader = await (await history()).client(5);
      reader.send({
        cmd: 'subscribe',
        messageId: 1,
        subscriptions: [{ topic: '$replay/2023-11-14T22:00/a/#', qos: 1 }],
      });
      expect(await reader.expect('suback')).toMatchObject({
        granted: [0x83],
        properties: {
          reasonString: expect.stringMatching(/without a time zone; write it in UTC, and end it with Z$/),
        },
      });
      expect(await subscribe(reader, 'a/#', '2023-11-14')).toBe(1);
      expect(await values(reader, 10)).toBe('0123456789');
    },
  );

  it.each([
    ['earliest', '0123456789'],
    ['0', '0123456789'],
    ['7', '789'],
    ['99', ''],
    ['latest', ''],
    ['now', ''],
    ['-3m', '789'],
    [String(NOW_MS + 8 * 60_000), '89'],
    [String(NOW_MS / 1000 + 8 * 60), '89'],
    [String(NOW_MS / 1000 - 9 * 365 * 86_400), '0123456789'],
    [String(NOW_MS / 1000 - 11 * 365 * 86_400), ''],
    [String(NOW_MS / 1000 + 3600), ''],
    ['-1s', ''],
    ['-1h', '0123456789'],
  ])('from %s receives history, then live messages, without gaps or duplicates', async (from, expected) => {
    const { hub, client } = await history();
    const reader = await client(5);
    expect(await subscribe(reader, 'a/#', from)).toBe(1);
    void hub.produce('a', { key: 'a/0', value: 'x' });
    expect(await values(reader, expected.length + 1)).toBe(`${expected}x`);
    await expectNothingMore(reader);
  });

  it('is paced by the Receive Maximum', async () => {
    const { client } = await history();
    const reader = await client(5, { properties: { receiveMaximum: 2 } });
    await subscribe(reader, 'a/#', 'earliest');
    expect(await values(reader, 10)).toBe('0123456789');
    await expectNothingMore(reader);
  });

  it('is available in MQTT 3 through $replay', async () => {
    const { hub, client } = await history();
    const reader = await client(4);
    expect(await subscribe(reader, '$replay/-3m/a/1', undefined, 0)).toBe(0);
    expect(await values(reader, 2)).toBe('79');
    void hub.produce('a', { key: 'a/1', value: 'x' });
    expect(await values(reader, 1)).toBe('x');
    reader.send({ cmd: 'unsubscribe', messageId: 8, unsubscriptions: ['$replay/-3m/a/1'] });
    await reader.expect('unsuback');
    await hub.produce('a', { key: 'a/1', value: 'y' });
    await expectNothingMore(reader);
  });

  it('repeats nothing for the other subscriptions of the client', async () => {
    const { hub, client } = await history();
    const reader = await client(5);
    await subscribe(reader, 'a/0');
    await hub.produce('a', { key: 'a/0', value: 'x' });
    expect(await values(reader, 1)).toBe('x');
    await subscribe(reader, 'a/1', 'earliest');
    expect(await values(reader, 5)).toBe('13579');
    await hub.produce('a', { key: 'a/0', value: 'y' });
    await hub.produce('a', { key: 'a/1', value: 'z' });
    expect(await values(reader, 2)).toBe('yz');
    await expectNothingMore(reader);
  });

  it('can be restarted from an earlier offset during replay', async () => {
    const { client } = await history();
    const reader = await client(5, { properties: { receiveMaximum: 1 } });
    await subscribe(reader, 'a/#', '8');
    const first = await reader.expect('publish');
    expect(first.payload.toString()).toBe('8');
    await subscribe(reader, 'a/#', '5');
    reader.send({ cmd: 'puback', messageId: first.messageId! });
    expect(await values(reader, 5)).toBe('56789');
    await expectNothingMore(reader);
  });

  it('starts at the log start offset after records are deleted', async () => {
    const { hub, client } = await history();
    await (hub.topics.partition('a', 0) as FakePartition).deleteRecords(6);
    const reader = await client(5);
    await subscribe(reader, 'a/#', 'earliest');
    expect(await values(reader, 4)).toBe('6789');
  });

  it('receives live messages if there is no history', async () => {
    const { hub, client } = await serve();
    hub.topics.getOrCreate('a');
    const reader = await client(5);
    await subscribe(reader, 'a/#', 'earliest');
    await hub.produce('a', { value: 'x' });
    await hub.produce('b', { value: 'not for it' });
    expect(await values(reader, 1).catch(() => '')).toBe('x');
  });

  it.each([
    ['with an invalid start', 'a/#', 'yesterday', 0x83],
    ['that is shared', '$share/g/a', 'earliest', 0x9e],
  ])('%s is rejected', async (_label, topic, from, code) => {
    const { client } = await history();
    const reader = await client(5);
    expect(await subscribe(reader, topic, from)).toBe(code);
    await expectNothingMore(reader);
  });
});

it('replay is rejected with 0x9E if a mapping rule forbids it', async () => {
  const { client } = await serve({
    mappings: [
      {
        match: 'secret/#',
        topic: 'secrets',
        key: '{mqttTopic}',
        qos: 1,
        retain: 'store',
        direction: 'both',
        isolation: 'read_committed',
        replay: false,
      },
    ],
  });
  const reader = await client(5);
  expect(await subscribe(reader, 'secret/1', 'earliest')).toBe(0x9e);
  expect(await subscribe(reader, '#', '-1h')).toBe(0x9e);
  expect(await subscribe(reader, 'open/#', '-1h')).toBe(1);
  expect(await subscribe(reader, 'secret/1')).toBe(1);
});
