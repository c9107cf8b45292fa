// `consume` and `tail` with an MQTT filter: ranges count matches, and only the matches are read.
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import type { AdminFixture } from '../admin/admin-fixture.ts';
import { fleet, write } from '../topic-index/index-fixture.ts';
import { openHub, runCommand } from './run-command.ts';

let admin: AdminFixture;
const partition = () => admin.hub.topics.partition('site', 1)!;

beforeAll(async () => {
  admin = await openHub();
  await admin.hub.topics.create({ name: 'site', partitions: 3, replicationFactor: -1, config: {} });
  await write(partition(), [{ topic: 'site/rare' }, ...fleet(14_999, 3000, 1)]);
  const producer = { producerId: 1, producerEpoch: 0, coordinatorEpoch: 0 };
  await write(partition(), fleet(1, 10, 7), {
    ...producer,
    baseSequence: 0,
    recordCount: 1,
    transactional: true,
  });
  await partition().endTransaction({ ...producer, outcome: 'abort' });
});
afterAll(() => admin.close());

async function offsetsOf(command: string): Promise<number[]> {
  const { exitCode, err, bytes } = await runCommand(admin, `${command} --format %o`);
  expect([exitCode, err]).toEqual([0, '']);
  return (bytes.toString().match(/\d+/g) ?? []).map(Number);
}

it.each([
  ['consume site/+ -1', [0]],
  ['consume site/# -2', [14_998, 14_999]],
  ['consume site/d7/cmd -2', [9007, 12_007]],
  ['consume site/d7/cmd -10', [7, 3007, 6007, 9007, 12_007]],
  ['consume +/d7/# -3:-1', [6007, 9007]],
  ['consume site/d7/cmd 3000:9000', [3007, 6007]],
  ['consume site/d7/cmd -2 --uncommitted', [12_007, 15_000]],
  ['consume site/nobody -10', []],
  ['tail site/d7/cmd -n 3 -c 3', [6007, 9007, 12_007]],
])('%s', async (command, offsets) => {
  expect(await offsetsOf(command)).toEqual(offsets);
});

it('warns of a time range that ends before it starts, but not of an empty one', async () => {
  expect(await runCommand(admin, 'consume site 2026-01-02:2026-01-01')).toMatchObject({
    exitCode: 0,
    out: '',
    err: expect.stringContaining('ends before it starts'),
  });
  expect(await offsetsOf('consume site 2026-01-01:2026-01-01')).toEqual([]);
});

it.each(['consume site/d9/cmd', 'consume site/d9/cmd -5'])(
  '%s reads only the batches with matches',
  async (command) => {
    const read = vi.spyOn(partition(), 'read');
    onTestFinished(() => read.mockRestore());
    expect(await offsetsOf(command)).toHaveLength(5);
    const bytes = read.mock.settledResults.reduce((total, { value }) => total + value.end - value.start, 0);
    expect(bytes).toBeGreaterThan(0);
    expect(bytes).toBeLessThan(partition().byteSize / 20);
  },
);
