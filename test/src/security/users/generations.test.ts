import { expect, onTestFinished, test } from 'vitest';
import { Audit } from '../../../../src/security/audit.ts';
import { UserGenerations } from '../../../../src/security/users/generations.ts';
import { openMetaStore } from '../../../../storage/index.ts';
import { TestClock } from '../../../helpers/clocks.ts';
import { recordingLogger } from '../../../helpers/hub.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';

const NAMES_KEPT = 10;
const WEEK_MS = 7 * 86_400_000;

async function open() {
  const directory = temporaryDirectory();
  const metaStore = await openMetaStore(directory.path);
  const clock = new TestClock();
  const log = recordingLogger([]);
  const generations = await UserGenerations.open(
    { metaStore, clock, log, audit: new Audit(log) },
    1,
    NAMES_KEPT,
  );
  generations.declare([], () => false);
  onTestFinished(() => {
    generations.close();
    return metaStore.close().finally(directory.remove);
  });
  const deleteUsers = async (count: number) => {
    for (let index = 0; index < count; index++) {
      await generations.delete(`user-${index}`);
      clock.advance(1);
    }
    await generations.settled();
  };
  return { clock, generations, deleteUsers };
}

test('waits a week even if the clock was behind at the deletion', async () => {
  const { clock, generations } = await open();
  await generations.delete('ann');
  const deletion = generations.deletions()[0]!;
  clock.skewMs = WEEK_MS;
  clock.advance(WEEK_MS - 1);
  expect(generations.isSettled(deletion)).toBe(false);
  clock.advance(1);
  expect(generations.isSettled(deletion)).toBe(true);
});

test('the generation of a name that is dropped at the limit never falls back', async () => {
  const { clock, generations, deleteUsers } = await open();
  const dropped = clock.now() + 1;
  await deleteUsers(12);
  expect(generations.deletions()).toHaveLength(NAMES_KEPT);
  clock.skewMs = -WEEK_MS;
  await generations.delete('user-1');
  expect(generations.of('user-1')).toBeGreaterThan(dropped);
  expect(generations.forNewState('user-0')).toBeGreaterThanOrEqual(dropped);
});
