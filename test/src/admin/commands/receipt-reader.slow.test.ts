// Counting the receipts of a large group.
import { expect, it, onTestFinished } from 'vitest';
import { appendEvent } from '../../../../protocols/mqtt/sessions/events/event-record.ts';
import { LogScanner } from '../../../../src/admin/commands/log-scan.ts';
import { ReceiptReader } from '../../../../src/admin/commands/receipt-reader.ts';
import { Tally } from '../../../../src/admin/commands/tally.ts';
import { startHub } from '../../../helpers/hub.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';

it('counts each of 2,500 devices once, and lets a delivery replace a drop', async () => {
  const directory = temporaryDirectory();
  const node = await startHub(directory.path, '[mqtt]\nreceipts_topic = "receipts"\n');
  onTestFinished(() => node.stop().then(directory.remove));
  const { hub } = node.broker;
  const address = { id: 'c-1', mqttTopic: 'commands/@all', topic: 'commands', partition: 0, offset: 7 };
  const command = { ...address, timestampMs: hub.clock.now(), expiresAtMs: null, arrivalStamp: 0 };
  const names = Array.from({ length: 2500 }, (_, index) => `device-${index}`);
  const write = (clientIds: string[], fields: object) =>
    Promise.all(
      clientIds.map((clientId) => {
        const json = JSON.stringify({ ...address, clientId, ...fields });
        return appendEvent(hub, { topic: hub.topics.get('receipts') }, { clientId, key: address.id, json });
      }),
    );
  const count = async () => {
    const tally = new Tally(command, names);
    const reader = new ReceiptReader(hub, new LogScanner(hub, ''), command, tally);
    await reader.read(0, new AbortController().signal);
    expect(reader.isPartial).toBe(false);
    return { state: tally.state, ...tally.counts };
  };

  await write(names, { outcome: 'acknowledged', offset: 6 });
  await write(names.slice(0, 100), { outcome: 'dropped' });
  await write(names.slice(50, 2400), { outcome: 'acknowledged' });
  await write(names.slice(50, 400), { outcome: 'dropped' });
  expect(await count()).toMatchObject({ state: 'waiting', acknowledged: 2350, dropped: 50, waiting: 100 });
  await write(names.slice(2400), { outcome: 'sent' });
  await write(names.slice(0, 10), { outcome: 'acknowledged' });
  expect(await count()).toMatchObject({ state: 'dropped', acknowledged: 2360, sent: 100, dropped: 40 });
});
