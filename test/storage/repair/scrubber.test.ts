import { describe, expect, it } from 'vitest';
import { nextTurn } from '../../../storage/base/event-loop.ts';
import { seededRandom } from '../../helpers/faulty-file-system.ts';
import { append, PARTITION, record } from '../../helpers/store-fixture.ts';
import { DamagedReplica, VALUES } from './damaged-replica.ts';

const WEEK_MS = 7 * 24 * 3_600_000;

/** A log of ten segments, which takes 100 s to verify. */
async function scrubbedLog(): Promise<DamagedReplica> {
  const options = { scrubIntervalMs: WEEK_MS, scrubBytesPerSecond: 25 };
  return (await new DamagedReplica({ segmentBytes: 260 }, options).open()).write(VALUES);
}

/** Advances the clock by seconds until the condition holds, and returns their number. */
async function secondsUntil({ fixture }: DamagedReplica, condition: () => boolean): Promise<number> {
  let seconds = 0;
  for (; !condition(); seconds++) {
    fixture.clock.jump(1000);
    for (let turn = 0; turn < 10; turn++) await nextTurn();
  }
  return seconds;
}

const statusOf = ({ fixture }: DamagedReplica) => fixture.store.scrubStatus;
const finishPass = (replica: DamagedReplica, passes = 1) =>
  secondsUntil(replica, () => replica.fixture.log.named('scrub.done').length === passes);

describe('the scrubber', () => {
  it('verifies every byte once per interval, within its rate', async () => {
    const replica = await scrubbedLog();
    const { store, clock } = replica.fixture;
    await secondsUntil(replica, () => statusOf(replica).state === 'running');
    expect(await finishPass(replica)).toBeGreaterThanOrEqual((0.9 * replica.log.byteSize) / 25);
    expect(statusOf(replica)).toMatchObject({ state: 'idle', damaged: [] });
    let seconds = 0;
    await secondsUntil(replica, () => seconds++ === 200);
    expect(store.counters.verifiedBytes).toBe(replica.log.byteSize);
    clock.jump(WEEK_MS);
    await finishPass(replica, 2);
    expect(store.counters.verifiedBytes).toBe(2 * replica.log.byteSize);
  });

  it('continues its pass after a power failure', async () => {
    const replica = await scrubbedLog();
    await secondsUntil(replica, () => (statusOf(replica).progress ?? 0) > 0.75);
    replica.disk.crash('nothing', seededRandom(1));
    await finishPass(await replica.open());
    const { verifiedBytes } = replica.fixture.store.counters;
    expect(verifiedBytes).toBeGreaterThan(0);
    expect(verifiedBytes).toBeLessThan(replica.log.byteSize / 2);
  });

  it('reports damage without stopping appends on a single node, and again after a restart', async () => {
    const replica = await scrubbedLog();
    const { store, log: logger } = replica.fixture;
    replica.damage(5);
    await store.closePartition(replica.log);
    const log = await store.openPartition({ ...PARTITION, leaderEpoch: 1 });
    await finishPass(replica);
    const damaged = [{ topic: 'events', partition: 0, offset: 5, endOffset: 6 }];
    expect(statusOf(replica).damaged).toMatchObject(damaged);
    expect(logger.named('log.damaged')).toHaveLength(1);
    expect(await append(log, [record('more')]).flushed).toBeUndefined();

    await replica.reopen();
    await secondsUntil(replica, () => statusOf(replica).damaged.length > 0);
    expect(statusOf(replica)).toMatchObject({ state: 'idle', damaged });
  });
});
