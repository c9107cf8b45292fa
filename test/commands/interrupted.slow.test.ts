// A crash can lose the record that a command was sent. Its receipt must not deny that the device may have it.
import { expect, onTestFinished, test, vi } from 'vitest';
import { SessionStore } from '../../protocols/mqtt/sessions/persistence/session-store.ts';
import { crashImageOf, Fleet, POLL, startFleet, tomlOf } from '../end-to-end/added-fleet.ts';
import { SkippingClock } from '../helpers/clocks.ts';
import { startCluster } from '../helpers/cluster.ts';
import { subscribe } from '../helpers/mqtt-operations.ts';
import { request } from './site.ts';

const SETTINGS = 'keep_commands = true\ncommand_lifetime = "1s"';
const NAMES = ['resumes', 'restarts', 'cancelled', 'away', 'unused'];
const INTERRUPTED = NAMES.slice(0, 3);

async function interrupt(fleet: Fleet, logIn = (name: string) => fleet.logIn(name)): Promise<void> {
  await fleet.add(...NAMES);
  const away = await logIn('away');
  await subscribe(away, 'commands/away');
  await fleet.leave(away, 'away');
  const devices = await Promise.all(INTERRUPTED.map(logIn));
  for (const [index, name] of INTERRUPTED.entries()) await subscribe(devices[index], `commands/${name}`);
  await Promise.all(NAMES.map((name) => fleet.command(name, 'before')));
  for (const device of devices) await device.expect('publish');
}

async function expectTrueReceipts(fleet: Fleet): Promise<void> {
  for (const name of NAMES) await fleet.awaitOffline(name);
  for (const name of NAMES) await fleet.command(name, 'after');
  for (const name of NAMES) {
    const statusOf = (id: string) => request(fleet, 'GET', `commands/${id}?to=${name}`);
    await expect
      .poll(() => statusOf('after'), POLL)
      .toMatchObject({ receipt: { reason: 'expired', alreadySent: false } });
    // A command whose sending was stored in time is still waiting.
    expect((await statusOf('before')).receipt?.alreadySent ?? true, name).toBe(INTERRUPTED.includes(name));
  }
  await fleet.polylog('devices cancel cancelled');
  for (const name of ['resumes', 'restarts', 'away', 'unused'])
    await subscribe(await fleet.logIn(name, { clean: name === 'restarts' }), `commands/${name}`);
  for (const name of NAMES) {
    const packets = await fleet.history(`receipts/${name}`);
    const receipts = () => packets().map(({ payload }) => JSON.parse(`${payload}`));
    await expect
      .poll(
        () => Object.fromEntries(receipts().map(({ id, alreadySent }) => [id, alreadySent === true])),
        POLL,
      )
      .toEqual({ before: INTERRUPTED.includes(name), after: false });
  }
}

/** A takeover stores the first connection's progress, so a command behind its full window is known to be unsent. */
async function expectTrueReceiptAfterTakeover(fleet: Fleet): Promise<void> {
  await fleet.add('busy');
  const first = await fleet.logIn(
    'busy',
    { properties: { receiveMaximum: 1, sessionExpiryInterval: 60 } },
    5,
  );
  await subscribe(first, 'commands/busy');
  await fleet.command('busy', 'sent', 60);
  await first.expect('publish');
  await fleet.command('busy', 'unsent');
  await fleet.logIn('busy', { properties: { receiveMaximum: 1, sessionExpiryInterval: 60 } }, 5);
  await fleet.polylog('devices cancel busy');
  const packets = await fleet.history('receipts/busy');
  const receipts = () => packets().map(({ payload }) => JSON.parse(`${payload}`));
  await expect
    .poll(() => Object.fromEntries(receipts().map(({ id, alreadySent }) => [id, alreadySent === true])), POLL)
    .toEqual({ sent: true, unsent: false });
}

test('on one node, only the commands that a crash may have sent have alreadySent', async () => {
  const before = await startFleet(undefined, SETTINGS);
  await interrupt(before);
  const clock = Object.assign(new SkippingClock(), { skewMs: -2000 });
  const second = await startFleet(crashImageOf(before), SETTINGS, clock);
  const fleet = await startFleet(crashImageOf(second), SETTINGS, clock);
  await expectTrueReceipts(fleet);
  await expectTrueReceiptAfterTakeover(fleet);
});

test.each(['while writes fail', 'after they work again'])(
  'a command whose sending could not be stored has alreadySent %s',
  async (when) => {
    const fleet = await startFleet(undefined, SETTINGS);
    await fleet.add('pump');
    const device = await fleet.logIn('pump');
    await subscribe(device, 'commands/pump');
    const failure = { refused: 'storage', message: 'The disk has failed' } as const;
    const write = vi.spyOn(SessionStore.prototype, 'write').mockResolvedValue(failure);
    onTestFinished(() => write.mockRestore());
    await fleet.command('pump', 'open');
    await device.expect('publish');
    device.socket.destroy();
    await fleet.awaitOffline('pump');
    if (when === 'after they work again') {
      write.mockReset();
      await expect.poll(() => write.mock.settledResults[0]?.type, POLL).toBe('fulfilled');
    }
    await expect
      .poll(() => request(fleet, 'GET', 'commands/open?to=pump'), POLL)
      .toMatchObject({ receipt: { reason: 'expired', alreadySent: true } });
  },
);

test('in a cluster, only the commands that a lost node may have sent have alreadySent', async () => {
  const cluster = await startCluster({ toml: `anonymous = true\n${tomlOf(SETTINGS)}` });
  onTestFinished(() => cluster.stop());
  const fleet = new Fleet(() => cluster.nodes.map(({ broker }) => broker));
  const { nodeId, broker } = cluster.nodes[0]!;
  await interrupt(fleet, (name) => new Fleet(() => [broker]).logIn(name));
  cluster.kill(nodeId);
  cluster.evict(nodeId);
  await cluster.start(nodeId);
  await cluster.settled();
  await expectTrueReceipts(fleet);
  await expectTrueReceiptAfterTakeover(fleet);
});
