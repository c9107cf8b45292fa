// A subscription gets the value as of its SUBSCRIBE, although the index reads earlier and later records together.
import { expect, it } from 'vitest';
import { publishPacket, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { serve } from '../../front-end-fixture.ts';

const TOPIC = 'plant/gauge';

/** Holds the table's writes, so that the tailer reads all records after the first in one range. */
async function serveWithHeldTable() {
  const { hub, client } = await serve();
  const table = hub.stateLog('__mqtt_retained');
  const partition = hub.topics.getOrCreate('plant').partitions[0]!;
  const [screen, publisher] = [await client(5), await client(5)];
  await subscribe(screen, TOPIC);
  let release!: () => void;
  table.barrier = new Promise((resolve) => {
    release = resolve;
  });
  /** Each message is a batch of its own. */
  const retain = async (payload: string) => {
    const messageId = partition.highWatermark + 1;
    publisher.send(publishPacket(TOPIC, { payload, retain: true, messageId }));
    await untilTrue(() => partition.highWatermark === messageId);
  };
  const next = async (from = screen) => {
    const { retain, payload } = await from.expect('publish');
    return `${retain ? 'retained ' : ''}${payload}`;
  };
  return { table, client, screen, publisher, retain, next, release };
}

it.each([
  ['replaced', ['1', '2', '3'], ['retained 3', 'later']],
  ['cleared', ['1', '2', ''], ['later']],
  ['cleared and set again', ['1', '', '3'], ['retained 3', 'later']],
])('a subscription gets no older value of a topic that was %s before it', async (_, earlier, expected) => {
  const { screen, retain, next, release } = await serveWithHeldTable();
  for (const payload of earlier) {
    await retain(payload);
    expect(await next()).toBe(payload);
  }
  await subscribe(screen, `${TOPIC}/#`);
  await retain('later');
  release();
  for (const message of expected) expect(await next()).toBe(message);
});

it.each([
  [['1', '2', '3'], 'retained 3'],
  [['1', '', '3'], 'retained 3'],
  [['1', '2', '', '4', '5'], 'retained 5'],
  [['1', '2', ''], 'marker'],
])('the changes %j are all acknowledged, and the last one decides', async (payloads, expected) => {
  const { client, publisher, retain, next, release } = await serveWithHeldTable();
  for (const payload of payloads) await retain(payload);
  release();
  for (const _ of payloads) expect((await publisher.expect('puback')).reasonCode ?? 0).toBe(0);
  const newcomer = await client(5);
  await subscribe(newcomer, TOPIC);
  publisher.send(publishPacket(TOPIC, { payload: 'marker' }));
  expect(await next(newcomer)).toBe(expected);
});

it('does not write each update of a busy topic while the tailer catches up', async () => {
  const { table, publisher, retain, release } = await serveWithHeldTable();
  const payloads = Array.from({ length: 20 }, (_, index) => String(index));
  for (const payload of payloads) await retain(payload);
  release();
  for (const _ of payloads) await publisher.expect('puback');
  expect(table.partitions.flat().filter(({ key }) => key.toString() === TOPIC)).toHaveLength(1);
});
