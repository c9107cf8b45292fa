// A blocked bridge, and the failed jobs of a queue.
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { generate, parser } from 'mqtt-packet';
import { afterAll, expect, it } from 'vitest';
import { captureCommand } from '../src/cli/run-command.ts';
import { Dashboard } from './dashboard.ts';
import { Site } from './site.ts';

const V5 = { protocolVersion: 5 };
const [NOT_AUTHORIZED, QUOTA_EXCEEDED] = [0x87, 0x97];

let reasonCode = 0;
const remote = createServer((socket) => {
  const packets = parser(V5).on('packet', ({ cmd, messageId }) => {
    if (cmd === 'connect')
      socket.write(generate({ cmd: 'connack', sessionPresent: false, reasonCode: 0 }, V5));
    if (cmd === 'publish') socket.write(generate({ cmd: 'puback', messageId, reasonCode }, V5));
    if (cmd === 'pingreq') socket.write(generate({ cmd: 'pingresp' }, V5));
  });
  socket.on('data', (bytes) => packets.parse(bytes)).on('error', () => {});
}).listen(0, '127.0.0.1');
await once(remote, 'listening');
afterAll(() => void remote.close());

const url = `mqtt://127.0.0.1:${(remote.address() as AddressInfo).port}`;
const site = new Site(false, `[[bridge]]\nname = "cloud"\nurl = "${url}"\nout = ["plant/#"]\n`);
const ui = new Dashboard(site);

const command = async (line: string) =>
  (await captureCommand(line, '', { environment: { POLYLOG_ADMIN: site.hub.adminUrl } })).out;

it.each([
  ['blocked', NOT_AUTHORIZED, /bridge "cloud" holds its messages.*not authorized/is],
  ['retrying', QUOTA_EXCEEDED, /bridge "cloud" is retrying.*quota exceeded/is],
])('shows a connected bridge as %s', async (state, refusal, problem) => {
  await ui.open('mqtt', { tab: 'bridges' });
  await ui.sees('connected');
  reasonCode = refusal;
  await (await site.mqtt(state)).publishAsync('plant/a', '1', { qos: 1 });
  await ui.sees(state);
  expect(await ui.row('cloud').locator('.badge.good').count()).toBe(0);
  expect(await command('bridges list')).toContain(` ${state} `);
  expect(await command('status')).toMatch(problem);
  reasonCode = 0;
  await ui.sees('connected');
});

/** Starts a worker that fails every job, and returns a function that sends jobs. */
async function failingQueue(name: string, settings: object) {
  await fetch(`${site.hub.adminUrl}/api/v1/queues/${name}/settings`, {
    method: 'PATCH',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({
      settings: { 'share.delivery.count.limit': '2', 'polylog.retry.delay.ms': '0', ...settings },
    }),
  });
  await site.api('topics', { topic: name });
  const worker = await site.mqtt(name, { customHandleAcks: (_topic, _payload, _packet, done) => done(0x80) });
  await worker.subscribeAsync(`$queue/${name}/${name}/#`, { qos: 1 });
  await ui.open('queues', { queue: name });
  return async (...jobs: string[]) => {
    for (const job of jobs) await worker.publishAsync(`${name}/a`, job, { qos: 1 });
  };
}

it('opens the job that keeps failing', async () => {
  const send = await failingQueue('slow', { 'polylog.retry.delay.ms': '60000' });
  await send('corrupt.png');
  await ui.sees('slow/0 offset 0 1 Waits for a retry');
  await ui.click('Delete queue');
  await ui.sees('This forgets its backlog of up to 1 record');
  await ui.confirm('Cancel');
  await ui.click('slow/0 offset 0');
  await ui.sees('corrupt.png');
});

it('dismisses only the given-up records that it confirmed', async () => {
  const send = await failingQueue('plain', {});
  await send('a');
  await ui.click('Dismiss given-up records');
  await ui.sees('Forget 1 given-up record?');
  await send('b', 'c', 'd');
  await expect.poll(() => site.api('queues/plain')).toMatchObject({ givenUp: 4 });
  await ui.confirm('Dismiss given-up records');
  await ui.sees('Given-up records (3)');
  await ui.click('Dismiss', ui.row('plain/0 offset 2'));
  await ui.confirm('Dismiss');
  await ui.seesColumn(1, ['plain/0 offset 1', 'plain/0 offset 3'], ui.card('Given-up records (2)'));
});

it('shows waiting dead letters, and dismisses only those that it confirmed', async () => {
  await site.api('topics', { topic: 'dlq.jobs', config: { 'errors.deadletterqueue.group.enable': 'true' } });
  const send = await failingQueue('jobs', { 'errors.deadletterqueue.topic.name': 'dlq.jobs' });
  await send('a');
  await ui.sees('jobs/0 offset 0 2 Send back', ui.card('Dead letters (1)'));
  await ui.click('Dismiss dead letters');
  await ui.sees('Forget 1 dead letter?');
  await send('b', 'c', 'd');
  await expect.poll(() => site.api('queues/jobs')).toMatchObject({ deadLetters: 4 });
  await ui.confirm('Dismiss dead letters');
  await ui.open('queues');
  await ui.sees('jobs 3 dead letters');
  expect(await command('status')).toContain('dead letters of failed jobs: 3');
});

it('pages through the dead letters, and sends a late one back', async () => {
  const send = await failingQueue('many', { 'errors.deadletterqueue.topic.name': 'dlq.jobs' });
  await send(...Array.from({ length: 55 }, String));
  await expect.poll(() => site.api('queues/many')).toMatchObject({ deadLetters: 55 });
  const card = ui.card('Dead letters (55)');
  await ui.click('Next', card);
  await expect.poll(() => card.locator('tbody tr').count()).toBe(5);
  await ui.ask('Send back', card.locator('tbody tr').last());
  await ui.click('Send back', ui.page.locator('dialog'));
  await ui.sees('Sent 1 record back.');
});
