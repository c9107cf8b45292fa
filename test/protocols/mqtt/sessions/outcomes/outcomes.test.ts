import { expect, it } from 'vitest';
import { newCounters } from '../../../../../protocols/mqtt/counters.ts';
import { DEFAULT_OPTIONS } from '../../../../../protocols/mqtt/options.ts';
import { Outcomes } from '../../../../../protocols/mqtt/sessions/outcomes/outcomes.ts';
import { RecentOutcomes } from '../../../../../protocols/mqtt/sessions/outcomes/recent-outcomes.ts';
import { createLogger } from '../../../../../src/logging/logger.ts';

const clock = { now: () => 2 };
const client = (clientId: string, owner?: string) => ({ clientId, owner, blockAt: 0, blockSerial: 0 });
const at = (sourceOffset: number) => ({ source: { topicId: 'id', partition: 70_000 }, sourceOffset });

it("keeps a command's outcome through QoS 0 traffic and another user's flood of clients", () => {
  const recent = new RecentOutcomes(100_000);
  const pump = client('p'.repeat(1000), 'plant');
  recent.add(pump, 'sent', at(2 ** 40), 7, 1);
  for (let count = 0; count < 1000; count++) {
    recent.add(pump, 'sent', at(count), 0, 1);
    recent.add(client(`flood-${count}`, 'greedy'), 'sent', at(count), 7, 1);
  }
  recent.complete(pump, 7, 'acknowledged', clock);
  expect(recent.list(pump.clientId).at(-1)).toMatchObject({
    partition: 70_000,
    offset: 2 ** 40,
    outcome: 'acknowledged',
    atMs: 2,
  });
  expect(recent.bytes).toBeLessThanOrEqual(100_000);
  expect([recent.list('flood-0').length, recent.list('flood-999').length]).toEqual([0, 1]);
});

it('never applies an acknowledgement to the message of another client or connection', () => {
  const recent = new RecentOutcomes(1);
  const [evicted, first, second] = [client('a'), client('b'), client('b')];
  recent.add(evicted, 'sent', at(0), 7, 1);
  recent.add(first, 'sent', at(1), 7, 1);
  expect(recent.complete(evicted, 7, 'acknowledged', clock)).toBe(false);
  recent.forgetPacketIds(first);
  recent.add(second, 'sent', at(2), 7, 1);
  recent.complete(second, 7, 'acknowledged', clock);
  expect(recent.list('b').map(({ outcome }) => outcome)).toEqual(['sent', 'acknowledged']);
});

it.each([
  ['info', ['dropped']],
  ['debug', ['sent', 'acknowledged', 'dropped', 'not-delivered', 'not-delivered']],
])('at the level %s, logs %j', async (level, events) => {
  const lines: object[] = [];
  const log = createLogger({
    level,
    format: 'json',
    output: { write: (line) => lines.push(JSON.parse(line)) },
  });
  const hub = { clock, log, topics: { getById: () => ({ name: 'commands' }) } };
  const outcomes = new Outcomes(hub, newCounters(), DEFAULT_OPTIONS);
  const [pump, message] = [client('pump'), { topicName: 'commands/pump' }];
  outcomes.record(pump, 'sent', message, at(0), 7);
  outcomes.record(pump, 'acknowledged', undefined, undefined, 7);
  for (const offset of [1, 2]) outcomes.record(pump, 'expired', message, at(offset), 0);
  log.close();
  expect(lines).toMatchObject(events.map((name) => ({ event: `mqtt-message-${name}`, clientId: 'pump' })));
  expect(lines[0]).toMatchObject({ mqttTopic: 'commands/pump', topic: 'commands' });
});
