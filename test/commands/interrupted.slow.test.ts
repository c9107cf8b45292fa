// A crash can lose the record that a command was sent. Its receipt must not deny that the device may have it.
import { expect, onTestFinished, test } from 'vitest';
import { crashImageOf, Fleet, POLL, startFleet, tomlOf } from '../end-to-end/added-fleet.ts';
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

test('on one node, only the commands that a crash may have sent have alreadySent', async () => {
  const before = await startFleet(undefined, SETTINGS);
  await interrupt(before);
  await expectTrueReceipts(await startFleet(crashImageOf(before), SETTINGS));
});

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
});
