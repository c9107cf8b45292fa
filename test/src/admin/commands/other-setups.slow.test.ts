// Commands on hubs without logins, with other topic templates, or without receipts.
import { expect, it, onTestFinished } from 'vitest';
import { startHub } from '../../../helpers/hub.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { connect, subscribe } from '../../../helpers/mqtt-operations.ts';
import { call, send, take } from './fleet-fixture.ts';

const RECEIPTS = '[mqtt]\nreceipts_topic = "receipts"\n';

async function hubWithPump(toml: string, filter = 'commands/pump/#') {
  const directory = temporaryDirectory();
  const node = await startHub(directory.path, toml);
  onTestFinished(() => node.stop().then(directory.remove));
  const pump = await connect(node.mqttPort, { clientId: 'pump' });
  await subscribe(pump, filter);
  return { node, pump };
}

it('creates the topic, and does not take old receipts for those of a re-created one', async () => {
  const { node, pump } = await hubWithPump(RECEIPTS);
  const first = send(node, 'pump', { id: 'c-1', waitMs: 20_000 });
  await take(pump);
  expect(await first).toMatchObject({ offset: 0, state: 'delivered' });
  expect((await send(node, 'pmup')).error.hint).toBe('did you mean "pump"?');
  await fetch(`${node.adminUrl}/api/v1/topics/commands`, { method: 'DELETE' });
  expect(await call(node, 'backend', 'commands/c-1')).toMatchObject({ status: 404 });
  expect(await send(node, 'pump', { id: 'c-1' })).toMatchObject({ offset: 0, duplicate: false });
  expect(await call(node, 'backend', 'commands/c-1')).toMatchObject({ state: 'waiting' });
});

it('reports a command at QoS 0 as sent', async () => {
  const { node, pump } = await hubWithPump(RECEIPTS);
  await subscribe(pump, { topic: 'commands/pump/#', qos: 0 });
  expect(await send(node, 'pump', { waitMs: 20_000 })).toMatchObject({
    state: 'sent',
    receipt: { outcome: 'sent' },
  });
});

it('follows the templates of [device_topics]', async () => {
  const templates = '[device_topics]\ncommands = ["home/{user}/+/set"]\nbroadcasts = []\n';
  const { node, pump } = await hubWithPump(RECEIPTS + templates, 'home/pump/relay/set');
  const sending = send(node, 'pump', { subtopic: 'relay/set', waitMs: 20_000 });
  expect(await take(pump)).toMatchObject({ topic: 'home/pump/relay/set' });
  const { id } = await sending;
  expect(await call(node, 'backend', `commands/${id}`)).toMatchObject({ to: 'pump', state: 'delivered' });
  expect((await send(node, 'pump')).error.message).toContain('needs a subtopic that fits home/pump/+/set');
  expect((await send(node, '@all')).error.message).toContain('has no topic for commands to @all');
});

it('refuses a client whose name would make its command a broadcast', async () => {
  const templates = '[device_topics]\ncommands = ["cmnd/{user}/#"]\nbroadcasts = ["cmnd/pump/#"]\n';
  const { node } = await hubWithPump(RECEIPTS + templates, 'cmnd/pump/#');
  expect(await send(node, 'pump', { subtopic: 'POWER' })).toMatchObject({ status: 404 });
});

it.each(['', `${RECEIPTS}receipts_for = ["other/#"]\n`])(
  'refuses a command that would get no receipt: %j',
  async (toml) => {
    const { node } = await hubWithPump(toml);
    expect(await send(node, 'pump')).toMatchObject({ status: 409 });
    expect(node.broker.hub.topics.get('commands')).toBeUndefined();
  },
);
