import { expect, it, onTestFinished, vi } from 'vitest';
import { WireWriter } from '../../../../protocols/kafka/wire/writer.ts';
import { useWorkClock } from '../../../helpers/work-turns.ts';
import { append } from '../../../src/hub/hub-fixture.ts';
import { openTestKafka } from '../kafka-fixture.ts';
import { api, fetchOf } from '../kafka-requests.ts';

it('encodes the fetches that one append completes in separate turns, if each uses up a time slice', async () => {
  let nowMs = 0;
  useWorkClock(() => nowMs);
  const kafka = await openTestKafka();
  const partition = await kafka.createTopic('shared');
  const waits = vi.spyOn(partition, 'onAdvance');
  const clients = await Promise.all(Array.from({ length: 8 }, () => kafka.connect()));
  const request = fetchOf('shared', 0, { maxWaitMs: 60_000, minBytes: 1 });
  const fetches = clients.map((client) => client.request(api.fetch, 11, request));
  await vi.waitUntil(() => waits.mock.calls.length === clients.length, 15_000);

  let turn = 0;
  let ticker = setImmediate(function tick() {
    turn++;
    ticker = setImmediate(tick);
  });
  const turnsOfWrites: number[] = [];
  const { writeTo } = WireWriter.prototype;
  const writes = vi.spyOn(WireWriter.prototype, 'writeTo').mockImplementation(function (socket) {
    nowMs += 10;
    turnsOfWrites.push(turn);
    writeTo.call(this, socket);
  });
  onTestFinished(() => {
    clearImmediate(ticker);
    writes.mockRestore();
  });
  await append(partition, 'record');
  for (const { responses } of await Promise.all(fetches))
    expect(responses[0].partitions[0].records.includes('record')).toBe(true);
  expect(turnsOfWrites).toHaveLength(clients.length);
  // The slice of an iteration's I/O phase and the first deferred one can fall into the same turn.
  expect(new Set(turnsOfWrites).size).toBeGreaterThanOrEqual(clients.length - 1);
});
