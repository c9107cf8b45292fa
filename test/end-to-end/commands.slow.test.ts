// No stale command, and no misleading receipt.
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { type Connected, publish, publishPacket, subscribe } from '../helpers/mqtt-operations.ts';
import { message, PERSISTENT } from '../protocols/mqtt/persistence/sessions-fixture.ts';
import { type CommandHubs, startCommandHubs } from './command-hubs.ts';
import { acknowledge, PATIENT } from './commands-fixture.ts';

const numbered = (count: number) => Array.from({ length: count }, (_, index) => `c${index}`);
const asking = (id: string, properties = {}) => ({
  payload: id,
  properties: { userProperties: { 'polylog.receipt': id }, ...properties },
});
const withWindow = (receiveMaximum: number) => ({
  clean: false,
  properties: { sessionExpiryInterval: 600, receiveMaximum },
});

async function receive(client: Connected, count: number) {
  const packets = [];
  while (packets.length < count) packets.push(await message(client));
  return packets;
}

describe.each([1, 3])('with %i node(s)', (nodeCount) => {
  let running: CommandHubs;
  let site: CommandHubs['site'];
  beforeAll(async () => {
    running = await startCommandHubs(nodeCount);
    site = running.site;
  }, 60_000);
  afterAll(() => running.stop());

  function reload(changes: string): Promise<void> {
    onTestFinished(() => running.reload(''));
    return running.reload(changes);
  }

  async function passTime(durationMs: number): Promise<void> {
    const { clock } = running.hubs[0]!;
    const endMs = clock.now() + durationMs;
    await expect.poll(() => clock.now(), PATIENT).toBeGreaterThan(endMs);
  }

  it('creates the topics of receipts and client events before their first records', async () => {
    const exists = (name: string) => running.hubs.every(({ topics }) => topics.get(name) !== undefined);
    expect(exists('receipts')).toBe(true);
    await reload('[mqtt]\nreceipts_topic = "outcomes"\nclient_events_topic = "presence"');
    await expect.poll(() => ['outcomes', 'presence'].every(exists), PATIENT).toBe(true);
  });

  it('writes receipts only for the topics of mqtt.receipts_for', async () => {
    const [pump, screen] = [await site.subscribed('pump'), await site.device('screen')];
    await subscribe(screen, 'replies/#');
    await site.send('pump', ['stop']);
    await acknowledge(pump, 0x83);
    await publish(pump, 'replies/pump', asking('stop'));
    await acknowledge(screen);
    await reload('[mqtt]\nreceipts_for = ["commands/#", "replies/+"]');
    await publish(pump, 'replies/pump', asking('listed'));
    await acknowledge(screen);
    await site.expectReceipts('pump', ['stop refused']);
    await site.expectReceipts('screen', ['listed acknowledged']);
  });

  it('resends no expired QoS 1 command after a silent loss of the link, but completes QoS 2', async () => {
    const silent = await site.subscribed('door', PERSISTENT, 2);
    const backend = await site.device('backend', {});
    await publish(backend, 'commands/door', asking('lasting'));
    for (const [index, id] of ['exact', 'answered', ...numbered(30)].entries()) {
      const fields = { ...asking(id, { messageExpiryInterval: 3 }), messageId: index + 1 };
      backend.send(publishPacket('commands/door', { ...fields, qos: id === 'exact' ? 2 : 1 }));
    }
    const [, , answered] = await receive(silent, 33);
    await passTime(3000);
    const door = await site.device('door', withWindow(1));
    door.send({ cmd: 'puback', messageId: answered!.messageId });
    await site.send('door', ['new']);
    expect(await acknowledge(door)).toBe('lasting');
    const { messageId, payload } = await message(door);
    expect(String(payload)).toBe('exact');
    door.send({ cmd: 'pubrec', messageId });
    await door.expect('pubrel');
    door.send({ cmd: 'pubcomp', messageId });
    expect(await acknowledge(door)).toBe('new');
    await site.expectReceipts('door', [
      ...['lasting', 'exact', 'answered', 'new'].map((id) => `${id} acknowledged`),
      ...numbered(30).map((id) => `${id} expired`),
    ]);
  });
});
