// The writes and commits that `polylog consume` needs.
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { AdminClient } from '../../../src/cli/admin-client.ts';
import type { AdminFixture } from '../admin/admin-fixture.ts';
import { openHub, runCommand } from './run-command.ts';

let hub: AdminFixture;
beforeAll(async () => {
  hub = await openHub();
});
afterAll(() => hub.close());

/** Spreads the values 0, 1, 2… over the partitions in turn. */
async function fill(topic: string, partitions: number, count: number): Promise<void> {
  await runCommand(hub, `topics create ${topic} --partitions ${partitions}`);
  const records = Array.from({ length: count }, (_none, value) =>
    JSON.stringify({ value, partition: value % partitions }),
  );
  await runCommand(hub, `produce ${topic} --json`, records.join('\n'));
}

function countCommits(): () => number {
  const request = vi.spyOn(AdminClient.prototype, 'request');
  onTestFinished(() => request.mockRestore());
  return () => request.mock.calls.filter(([method]) => method === 'POST').length;
}

it.each([
  ['json', '', 2000],
  ['template', ' --format %o:%v', 2000],
  ['csv', ' --format csv', 2001],
])('prints many records with each write: %s', async (topic, options, lines) => {
  await fill(topic, 1, 2000);
  const writes: string[] = [];
  await runCommand(hub, `consume ${topic}${options}`, '', {
    write: async (data) => writes.push(`${data}`) > 0,
  });
  expect(writes.join('').match(/\n/g)).toHaveLength(lines);
  expect(writes.length).toBeLessThan(100);
});

it.each([
  [40, 80, 1],
  [3, 18_000, 2],
])('commits %i partitions with %i records in %i requests', async (partitions, count, expected) => {
  const topic = `wide-${partitions}`;
  await fill(topic, partitions, count);
  const commits = countCommits();
  const { out } = await runCommand(hub, `consume ${topic} -g g --format %v`);
  expect(new Set(out.trim().split('\n')).size).toBe(count);
  expect(await runCommand(hub, `consume ${topic} -g g`)).toMatchObject({ exitCode: 0, out: '' });
  expect(commits()).toBe(expected);
});

it('commits the finished partitions when the output closes', async () => {
  await fill('closed', 3, 3);
  let writes = 0;
  const closed = await runCommand(hub, 'consume closed -g g', '', { write: async () => ++writes < 3 });
  expect(closed).toMatchObject({
    exitCode: 1,
    err: expect.stringContaining('partition 2 was not committed'),
  });
  expect((await runCommand(hub, 'consume closed -g g --format %v')).out).toBe('2\n');
});

it('stops after the write that finds the output closed', async () => {
  await fill('head', 1, 2000);
  const write = vi.fn(async () => false);
  expect(await runCommand(hub, 'consume head', '', { write })).toMatchObject({ exitCode: 0, err: '' });
  expect(write).toHaveBeenCalledTimes(1);
});
