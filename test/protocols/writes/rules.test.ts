// Every writer against every rule. Each cell writes one message that breaks the column's rule, and names the outcome.
import { afterAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { Meter } from '../../../src/security/quotas/meter.ts';
import { connect } from '../../helpers/mqtt-operations.ts';
import { eventually } from '../../helpers/wait.ts';
import { disconnect } from '../mqtt/server/security/fixture.ts';
import { MESSAGE, type Message, recordsOf, startWritesHub, VALIDATED } from './fixture.ts';

/**
 * - `refused`: nothing is stored. The schema rejects count the message as not kept.
 * - `held`: nothing is stored, and the writer keeps the record and reports a problem.
 * - `emptied`: a copy is stored without the content.
 * - `keyed`, `stamped`: the writer supplies the key or the timestamp, so it cannot break the rule.
 * - `STORED`, `FREE`: an exception to the rule; see EXCEPTIONS.
 */
const TABLE = `
                  | none   | closed  | access  | quota   | key     | size    | headers | timestamp | value
Kafka Produce     | stored | refused | refused | charged | refused | refused | refused | refused   | refused
Kafka delayed     | stored | refused | refused | charged | refused | refused | refused | stamped   | refused
MQTT PUBLISH      | stored | refused | refused | charged | keyed   | refused | refused | stamped   | refused
MQTT delayed      | stored | refused | refused | charged | keyed   | refused | refused | stamped   | refused
MQTT will         | stored | refused | refused | charged | keyed   | refused | refused | stamped   | refused
MQTT bridge       | stored | refused | STORED  | FREE    | keyed   | refused | refused | stamped   | refused
HTTP records      | stored | refused | refused | charged | refused | refused | refused | refused   | refused
HTTP publish      | stored | refused | refused | charged | keyed   | refused | refused | stamped   | refused
embedded produce  | stored | refused | STORED  | FREE    | refused | refused | refused | refused   | refused
embedded publish  | stored | refused | STORED  | FREE    | keyed   | refused | refused | stamped   | refused
schema rejects    | stored | refused | STORED  | charged | refused | emptied | refused | stamped   | refused
queue dead letter | stored | held    | refused | charged | held    | emptied | emptied | stamped   | held
sink dead letter  | stored | held    | STORED  | FREE    | held    | emptied | emptied | stamped   | held
client event      | stored | STORED  | STORED  | charged | keyed   | STORED  | stored  | stamped   | STORED
`;

const EXCEPTIONS = {
  'MQTT bridge': 'the configuration declares it, and it has no user',
  'embedded produce': 'the embedding process is not restricted',
  'embedded publish': 'the embedding process is not restricted',
  'schema rejects': 'the rights of the user who named the rejects topic were checked then',
  'sink dead letter': 'the configuration declares it, and it has no user',
  'client event': 'the hub owns the topic and writes the value, without headers, and an event is never lost',
};

const LARGE = 'v'.repeat(2000);

const RULES: Record<string, { config?: Record<string, string>; message?: Partial<Message> }> = {
  none: {},
  closed: {},
  access: {},
  quota: { message: { value: LARGE } },
  key: { config: { 'cleanup.policy': 'compact' }, message: { key: null } },
  size: { config: { 'max.message.bytes': '100' }, message: { value: LARGE } },
  headers: { message: { headers: 65_536 } },
  timestamp: { config: { 'message.timestamp.before.max.ms': '3600000' }, message: { timestampMs: 1000 } },
  value: { config: VALIDATED },
};

const [[, ...columns], ...rows] = TABLE.trim()
  .split('\n')
  .map((line) => line.split('|').map((cell) => cell.trim())) as [string[], ...string[][]];

const running = await startWritesHub('[[quota]]\nuser = "*"\nproducer_byte_rate = "1GiB"\n');
afterAll(() => running.stop());
const { hub } = running;

test('the table has every writer and every rule, and a reason for each exception', () => {
  expect(rows.map(([writer]) => writer)).toEqual([...Object.keys(running.writers), 'client event']);
  expect(columns).toEqual(Object.keys(RULES));
  const excepted = rows.filter((row) => row.includes('STORED') || row.includes('FREE'));
  expect(excepted.map(([writer]) => writer)).toEqual(Object.keys(EXCEPTIONS));
});

describe.each(rows.map(([writer, ...cells], row) => ({ writer, cells, row })))(
  '$writer',
  ({ writer, cells, row }) => {
    test.each(columns.map((rule, at) => [rule, cells[at]!]))('%s: %s', async (rule, expected) => {
      const topic = await running.create(`dlq.${row}-${rule}`, RULES[rule].config);
      const message = { ...MESSAGE, ...RULES[rule].message };
      if (rule === 'closed' || writer === 'client event') {
        await running.useEventsTopic(topic);
        onTestFinished(() => running.useEventsTopic(undefined));
      }
      if (rule === 'access') await running.deny('write', 'topic', topic, '*');
      const charge = vi.spyOn(Meter.prototype, 'charge');
      onTestFinished(() => charge.mockRestore());

      const isEvent = writer === 'client event';
      const result = await (isEvent ? connectOnce(topic) : running.writers[writer](topic, message));
      const records = await recordsOf(hub, topic);
      const [record] = records.filter(({ value }) => isEvent || !value?.startsWith('{"event"'));
      const chargedBytes = charge.mock.calls
        .filter(([key]) => key === 'producer_byte_rate')
        .reduce((sum, [, bytes]) => sum + bytes, 0);

      const outcomeOf = (): string => {
        if (record === undefined) return result === 'held' ? 'held' : 'refused';
        if (!isEvent && record.value !== message.value) return 'emptied';
        if (rule === 'quota') return chargedBytes >= record.value!.length ? 'charged' : 'free';
        if (rule === 'key' && record.key !== null) return 'keyed';
        return rule === 'timestamp' && record.timestampMs !== message.timestampMs ? 'stamped' : 'stored';
      };
      expect(outcomeOf()).toBe(expected.toLowerCase());
    });
  },
);

async function connectOnce(topic: string): Promise<void> {
  await disconnect(await connect(running.port('mqtt')));
  await eventually(async () => expect(await recordsOf(hub, topic)).toHaveLength(2));
}
