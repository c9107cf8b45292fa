import { afterAll, beforeAll, expect, it } from 'vitest';
import { runCommandLine } from '../../../../src/cli/program.ts';
import { closedAddress } from '../../../helpers/ports.ts';
import { type FakeAdmin, NOW_MS, openFakeAdmin } from '../../admin/fake-target.ts';

const unreachable = await closedAddress();

let admin: FakeAdmin;
beforeAll(async () => {
  const ids = [
    ['open/1:a ü', 'ongoing'],
    ['closed', 'empty'],
    ['steers\u001b[2J', 'ongoing'],
  ] as const;
  admin = await openFakeAdmin({
    transactions: ids.map(([transactionalId, state]) => ({
      transactionalId,
      state,
      producerId: 4,
      producerEpoch: 1,
      timeoutMs: 60_000,
      startedAtMs: state === 'empty' ? -1 : NOW_MS,
      updatedAtMs: NOW_MS,
      partitions: [{ topic: 'a', partition: 3 }],
      groups: ['g'],
    })),
  });
});
afterAll(() => admin.close());

async function run(argv: readonly string[], environment: Record<string, string> = {}) {
  const output = { out: '', err: '' };
  const exitCode = await runCommandLine(argv, {
    out: (text) => {
      output.out += text;
    },
    write: async (text) => {
      output.out += text;
      return true;
    },
    err: (text) => {
      output.err += text;
    },
    environment: { POLYLOG_ADMIN: admin.url, ...environment },
    workingDirectory: '/',
  });
  return { exitCode, ...output };
}

it('list prints a table with control characters escaped', async () => {
  const { exitCode, out, err } = await run(['transactions', 'list']);
  expect([exitCode, err]).toEqual([0, '']);
  const since = new Date(NOW_MS).toISOString();
  expect(out.split('\n')).toEqual([
    `TRANSACTIONAL ID  STATE    PRODUCER  EPOCH  TIMEOUT  OPEN SINCE                UPDATED`,
    `closed            empty    4         1      60 s     -                         ${since}`,
    `open/1:a ü        ongoing  4         1      60 s     ${since}  ${since}`,
    `steers\\u001b[2J   ongoing  4         1      60 s     ${since}  ${since}`,
    '',
  ]);
});

it('list --output json prints one API object per line', async () => {
  const { out } = await run(['transactions', 'list', '--output', 'json']);
  const lines = out.trim().split('\n');
  expect(lines.map((line) => JSON.parse(line).transactionalId)).toEqual([
    'closed',
    'open/1:a ü',
    'steers\u001b[2J',
  ]);
});

it.each(['describe', 'abort'])(
  '%s prints the transaction with its partitions and groups',
  async (command) => {
    const { exitCode, out } = await run(['transactions', command, 'open/1:a ü', '--output', 'json']);
    expect(exitCode).toBe(0);
    expect(JSON.parse(out)).toMatchObject({ transactionalId: 'open/1:a ü', groups: ['g'] });
    expect((await run(['transactions', command, 'open/1:a ü'])).out).toMatch(/topic +a:3\ngroup +g\n/);
  },
);

it.each([
  [['transactions', 'describe', 'none'], 1, /transactional ID "none" does not exist/],
  [['transactions', 'abort', 'closed'], 1, /nothing is open/],
  [['transactions', 'abort'], 2, /missing required argument/],
  [['transactions', 'list', '--output', 'xml'], 2, /Allowed choices are table, json/],
  [['transactions', 'list', '--admin', 'nowhere'], 2, /Invalid admin URL "nowhere"/],
  [
    ['transactions', 'list', '--admin', `http://${unreachable}`],
    3,
    /http:\/\/127\.0\.0\.1:\d+ cannot be reached/,
  ],
] as const)('%j: exit %i with a message on stderr', async (argv, expected, message) => {
  const { exitCode, out, err } = await run(argv);
  expect([exitCode, out]).toEqual([expected, '']);
  expect(err).toMatch(message);
});
