// A device's last message, denials and refusals, on one node and in a cluster.
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Devices } from '../../../../../protocols/mqtt/fleet/devices/devices.ts';
import {
  crashImageOf,
  Fleet,
  loginOf,
  POLL,
  startFleet,
  tomlOf,
} from '../../../../end-to-end/added-fleet.ts';
import { SkippingClock } from '../../../../helpers/clocks.ts';
import { startCluster } from '../../../../helpers/cluster.ts';
import { connectPacket, publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { rawMqtt } from '../../../../helpers/raw-mqtt.ts';
import { startSecureHub } from '../../../../helpers/secure-hub.ts';
import { StallFreeClock } from '../../../../helpers/stall-free-clock.ts';
import { newDirectory } from '../../../../src/backup/points/fixture.ts';

async function startSite(mode: string) {
  if (mode === 'one node') {
    const options = { directory: newDirectory(), clock: new SkippingClock() };
    let hub = await startSecureHub(tomlOf(), options);
    onTestFinished(() => hub.stop());
    const restart = async () => {
      await hub.stop();
      hub = await startSecureHub(tomlOf(), options);
    };
    return Object.assign(new Fleet(() => [hub.broker]), {
      restart,
      clock: options.clock,
      cluster: undefined,
    });
  }
  const clock = new StallFreeClock();
  // A skip of the clock must not evict a node that has had no turn to renew its lease or send a heartbeat.
  const settings = ['cluster.lease_ttl=30s', 'cluster.suspect_after=60s'];
  const cluster = await startCluster({ toml: `anonymous = true\n${tomlOf()}`, clock, settings });
  onTestFinished(() => cluster.stop());
  const restart = async () => {
    for (const node of cluster.nodes) {
      await node.stop();
      await cluster.start(node.nodeId);
      await cluster.settled();
    }
    await cluster.electPreferred();
  };
  return Object.assign(new Fleet(() => cluster.nodes.map(({ broker }) => broker)), {
    restart,
    clock,
    cluster,
  });
}

async function refuse(fleet: Fleet, clientId: string, username: string, password: string): Promise<void> {
  const refusals = async () => (await fleet.get(`mqtt/devices/${clientId}`)).counters.refusals;
  const before = await refusals();
  const client = await rawMqtt(fleet.port('mqtt'), 4);
  client.send(connectPacket(4, { ...loginOf(username), clientId, password: Buffer.from(password) }));
  expect((await client.expect('connack')).returnCode).toBeGreaterThan(0);
  client.socket.destroy();
  await expect.poll(refusals, POLL).toBe(before + 1);
}

describe.each(['one node', 'cluster'])('%s', { timeout: 120_000 }, (mode) => {
  test('orders the devices by their last message, and by the messages of the last minute', async () => {
    const site = await startSite(mode);
    const order = async (query: string) =>
      (await site.get(`mqtt/devices?${query}`)).items.map(({ clientId }) => clientId);
    await site.add('added', 'busy', 'left', 'mute', 'stopped');
    const stopped = await site.logIn('stopped');
    await publish(stopped, 'readings/stopped');
    site.clock.skip(1000);
    await site.logIn('mute');
    site.clock.skip(1000);
    const left = await site.logIn('left');
    for (let count = 0; count < 20; count++) await publish(left, 'readings/left');
    await site.leave(left, 'left');
    site.clock.skip(1000);
    const busy = await site.logIn('admin', { clientId: 'tool' });
    for (let count = 0; count < 100; count++)
      await publish(busy, 'readings/busy', { qos: count === 99 ? 1 : 0 });
    stopped.send({ cmd: 'pingreq' });
    await stopped.expect('pingresp');

    expect(await order('sort=last-message')).toEqual(['stopped', 'mute', 'left', 'tool', 'added', 'busy']);
    expect(await order('sort=messages&limit=3')).toEqual(['tool', 'left', 'stopped']);
    expect(await order('sort=last-message&state=offline&limit=1')).toEqual(['left']);
    expect(await site.get('mqtt/devices/mute')).toMatchObject({ lastMessageMs: null, recentMessages: 0 });
    const { lastMessageMs, lastSeenMs } = await site.get('mqtt/devices/stopped');
    expect(lastSeenMs - lastMessageMs).toBeGreaterThanOrEqual(3000);
    expect(await site.polylog('devices --sort messages')).toMatch(
      /LAST MESSAGE.*MESSAGES\/MIN\ntool .* \d+\n/,
    );
    const before = await site.get('mqtt/devices/left');
    await site.restart();
    expect(await site.get('mqtt/devices/left')).toMatchObject({ lastMessageMs: before.lastMessageMs });

    if (site.cluster === undefined) return;
    await site.cluster.lowerFeatureLevel();
    expect((await site.get('mqtt/devices')).items[0]).not.toHaveProperty('lastMessageMs');
    expect(await site.get('mqtt/devices?sort=messages')).toMatchObject({ error: { code: 'conflict' } });
  });

  test('keeps denials across restarts, and stores a flood of them only a few times', async () => {
    const reports = vi.spyOn(Devices.prototype, 'denied');
    onTestFinished(() => reports.mockRestore());
    const site = await startSite(mode);
    await site.add('pump', 'flood');
    const will = { topic: 'statos/pump', payload: Buffer.from('offline') };
    const pump = await site.logIn('pump', { will });
    await subscribe(pump, 'command/pump');
    await publish(pump, 'reading/pump');
    await site.leave(pump, 'pump');
    const flood = await site.logIn('flood');
    for (let count = 0; count < 100; count++) await publish(flood, `reading/flood/${count}`);
    // Four in each of at most two periods.
    expect(reports.mock.calls.filter(([name]) => name === 'flood').length).toBeLessThanOrEqual(8);
    const { denials } = await site.get('mqtt/devices/pump');
    expect(denials).toHaveLength(3);

    await site.restart();
    expect(await site.get('mqtt/devices/pump')).toMatchObject({
      warnings: ['denied'],
      denials: expect.arrayContaining(denials),
    });
    expect((await site.get('mqtt/devices')).totals.denied).toBe(2);
    expect(JSON.stringify(await site.get('problems'))).toContain('was denied');
    await site.polylog('access allow pump write --mqtt #');
    await site.polylog('access allow pump read --mqtt #');
    await expect.poll(() => site.get('mqtt/devices/pump'), POLL).toMatchObject({ warnings: [] });
  });

  test("keeps the cause of being offline after another user's refused login", async () => {
    const site = await startSite(mode);
    await site.add('pump', 'other', 'unused');
    (await site.logIn('pump')).socket.destroy();
    await site.awaitOffline('pump');
    await refuse(site, 'pump', 'other', 'secret');
    await refuse(site, 'pump', 'hunter2', 'pump');
    const shown = await site.polylog('devices show pump');
    expect(shown).toMatch(/\npump +offline .* connection-lost +pump .* refused/);
    expect(shown).toMatch(/REFUSED AT +USER .*\n.*Invalid credentials\n.* other /);
    expect(shown).not.toContain('hunter2');

    await refuse(site, 'pump', 'pump', 'wrong');
    for (let count = 0; count < 3; count++) await refuse(site, 'pump', 'other', 'secret');
    await refuse(site, 'unused', 'unsued', 'secret');
    const list = await site.polylog('devices --state refused');
    for (const name of ['pump', 'unused'])
      expect(list).toMatch(new RegExp(`\n${name} .* Invalid credentials `));
  });
});

test("keeps a denial when the connection's node restarts, and the coordinator does not", async () => {
  const { cluster } = await startSite('cluster');
  const coordinator = cluster!.node(cluster!.node(1).broker.hub.cluster.coordinatorOf('session', 'pump'));
  const other = cluster!.nodes.find((node) => node !== coordinator)!;
  const [viaCoordinator, viaOther] = [coordinator, other].map(({ broker }) => new Fleet(() => [broker]));
  const reports = vi.spyOn(Devices.prototype, 'denied');
  onTestFinished(() => reports.mockRestore());
  const denialProblems = async () =>
    (await viaCoordinator.get('problems')).items.filter(({ kind }) => kind === 'mqtt-access-denied');
  await new Fleet(() => cluster!.nodes.map(({ broker }) => broker)).add('pump');
  const pump = await viaOther.logIn('pump');
  for (const topic of ['reading/pump', 'statos/pump']) await publish(pump, topic);
  await viaOther.leave(pump, 'pump');
  await expect.poll(() => reports.mock.calls, POLL).toHaveLength(2);
  expect(await denialProblems()).toHaveLength(1);

  await other.stop();
  await cluster!.start(other.nodeId);
  await cluster!.settled();
  expect(await viaCoordinator.get('mqtt/devices/pump')).toMatchObject({
    warnings: ['denied'],
    denials: [{ count: 1 }, { count: 1 }],
  });
  expect(await denialProblems()).toHaveLength(1);
}, 120_000);

test('a crash keeps a denial, and leaves no outdated last message', async () => {
  const fleet = await startFleet();
  await fleet.add('pump');
  const first = await fleet.logIn('pump');
  await publish(first, 'readings/pump');
  await fleet.leave(first, 'pump');
  const second = await fleet.logIn('pump');
  for (const topic of ['readings/pump', 'reading/pump']) await publish(second, topic);
  const afterCrash = async () => (await startFleet(crashImageOf(fleet))).get('mqtt/devices/pump');
  await expect
    .poll(afterCrash, POLL)
    .toMatchObject({ warnings: ['denied'], denials: [{ name: 'reading/pump' }], lastMessageMs: null });
}, 60_000);
