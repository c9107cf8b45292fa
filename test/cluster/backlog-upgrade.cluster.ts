// Sessions with backlogs from an earlier release, while its nodes are upgraded one by one, and on the way back.
import { beforeAll, describe, expect, it } from 'vitest';
import { OWN_PROGRAM } from '../helpers/hub-process.ts';
import { oneNode, threeProcesses } from '../order/sites.ts';
import { Twins } from '../order/twins.ts';
import { LAST_RELEASE, LEVEL_5_RELEASE, releasedProgram } from '../release/released-program.ts';

describe.each([LEVEL_5_RELEASE, LAST_RELEASE])('release %s', (release) => {
  let released: string;
  beforeAll(async () => {
    released = await releasedProgram(release);
  }, 600_000);

  it.each([
    ['one node', oneNode],
    ['three nodes', threeProcesses],
  ])(
    'sessions lose and repeat nothing at the upgrade and downgrade of %s',
    { timeout: 900_000 },
    async (_, open) => {
      const twins = await Twins.start(() => open('', released), 1);
      const hasStamps = release !== LEVEL_5_RELEASE;
      await replaceProgram(twins, OWN_PROGRAM, hasStamps);
      await replaceProgram(twins, released, hasStamps);
    },
  );
});

async function replaceProgram(twins: Twins, program: string, hasStamps: boolean): Promise<void> {
  const { site, history, senders, choices } = twins;
  const [offline, caughtUp, roaming, stalled] = twins.pairs.map(({ device }) => device);
  await offline.leave();
  await twins.traffic();
  await expect.poll(() => history.missing(twins.pairs[1].filters, caughtUp.received)).toEqual([]);
  // Unfinished QoS 2 exchanges could fill the small window below, and leave no room for a new message.
  await expect
    .poll(() => history.missing(twins.pairs[3].filters, stalled.received).length + stalled.unreleasedCount)
    .toBe(0);
  await Promise.all([caughtUp.leave(), roaming.leave(), stalled.leave()]);
  for (const isAborted of [true, false]) {
    await senders.beginTransaction(choices);
    await twins.traffic();
    await senders.endTransaction(isAborted);
  }
  // This one leaves in the middle of its backlog, with messages in flight.
  stalled.receiveMaximum = 3;
  const count = stalled.received.length;
  const connecting = stalled.connect();
  stalled.stall();
  await connecting;
  await stalled.take(count + 1);
  await stalled.leave();

  for (let node = 0; node < site.size; node++) {
    await twins.restart(node, 'SIGTERM', { program });
    // In a cluster, each release reads a session that the other has written.
    for (const next of [node, node + 1]) {
      await twins.traffic(3);
      await roaming.connect(next);
      await twins.traffic(3);
      await roaming.leave();
    }
  }
  // A release without arrival stamps has no order across partitions.
  if (!hasStamps)
    history.orderedFromMs = program === OWN_PROGRAM ? performance.now() : Number.POSITIVE_INFINITY;
  await twins.traffic();

  expect(await twins.violations()).toEqual([]);
  for (const { received } of [offline, caughtUp]) {
    const resent = new Set(history.sent.filter(({ wasResent }) => wasResent).map(({ payload }) => payload));
    const payloads = received.map(({ payload }) => payload).filter((payload) => !resent.has(payload));
    expect(payloads).toEqual([...new Set(payloads)]);
  }
}
