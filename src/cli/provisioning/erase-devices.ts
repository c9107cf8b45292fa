// `polylog devices erase`.
import { setTimeout as sleep } from 'node:timers/promises';
import type { DeviceErasure, ErasurePlan } from '../../admin/devices/erasure-routes.ts';
import type { AdminClient, AdminOptions } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { print } from '../subcommands.ts';
import type { CliIo } from '../terminal/cli-io.ts';
import { Progress } from '../terminal/progress.ts';
import { type NameOptions, requestedNames, shortList } from './requested-names.ts';

export interface EraseOptions extends AdminOptions, NameOptions {
  readonly yes?: true;
  readonly partial?: true;
}

const DEVICES_PER_REQUEST = 1000;
const REQUEST_TIMEOUT_MS = 120_000;
const POLL_MS = 250;
const FILTERS_SHOWN_MAX = 20;
export const PARTIAL_NOTE = 'Only the known topics were erased. Messages on other topics remain.\n';
const CONTINUES = 'The hub continues the erasure. polylog devices erasures shows its progress.';

export async function eraseDevices(
  admin: AdminClient,
  operands: readonly string[],
  options: EraseOptions,
  io: CliIo,
): Promise<void> {
  const names = [...(await requestedNames(operands, options, io))];
  // The hub checks every name before it erases any.
  let plan = await send(admin, names, { confirm: false, partial: options.partial });
  if (options.output === 'table') io.out(describe(plan));
  if (options.yes) {
    plan = await send(admin, names, { confirm: true, partial: options.partial });
    await awaitErasures(admin, names, io);
    if (plan.isBackedUp === false)
      throw new CommandError(
        'The messages are erased, but the backup target lacks the erasure, so a restore could undo it. The hub keeps trying; see polylog status.',
      );
  }
  print(io, options, plan, () =>
    options.yes
      ? `Devices erased: ${names.length}.\n${describeRecords('erased', plan)}${options.partial ? PARTIAL_NOTE : ''}`
      : `${describeRecords('found', plan)}Nothing was erased. To erase these messages for good, add --yes.\n`,
  );
}

export function describeRecords(
  verb: 'found' | 'erased',
  { records, isCountComplete }: Pick<ErasurePlan, 'records' | 'isCountComplete'>,
): string {
  return isCountComplete
    ? `Records ${verb}: ${records}.\n`
    : `Records ${verb}: at least ${records}. The count, and the search for messages on other topics, left out some partitions.\n`;
}

async function send(
  admin: AdminClient,
  names: readonly string[],
  choices: { readonly confirm: boolean; readonly partial: true | undefined },
): Promise<ErasurePlan> {
  const plans: ErasurePlan[] = [];
  for (let start = 0; start < names.length; start += DEVICES_PER_REQUEST) {
    const devices = names.slice(start, start + DEVICES_PER_REQUEST).map((name) => ({ name }));
    const request = { body: { devices, ...choices }, signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS) };
    plans.push(await admin.request<ErasurePlan>('POST', '/api/v1/device-logins:erase', request));
  }
  const all = (field: 'filters' | 'topics' | 'notReached') => [
    ...new Set(plans.flatMap((plan) => plan[field])),
  ];
  return {
    isAccepted: choices.confirm,
    ...(plans.some(({ isBackedUp }) => isBackedUp === false) && { isBackedUp: false }),
    filters: all('filters'),
    topics: all('topics'),
    records: plans.reduce((sum, { records }) => sum + records, 0),
    isCountComplete: plans.every(({ isCountComplete }) => isCountComplete),
    notReached: all('notReached'),
  };
}

function describe({ filters, topics, notReached }: ErasurePlan): string {
  const shown = filters.slice(0, FILTERS_SHOWN_MAX);
  if (shown.length < filters.length) shown.push(`and ${filters.length - shown.length} more`);
  const section = (heading: string, lines: readonly string[]) =>
    `${heading}\n${lines.map((line) => `  ${line}\n`).join('')}`;
  return [
    section('Erases the records, dead letters, and waiting, retained and delayed messages of:', shown),
    section('Searches these Kafka topics:', topics.length > 0 ? topics : ['none']),
    section('Does not reach:', notReached),
  ].join('');
}

/** Shows the progress, and each new reason for a delay. */
export async function awaitErasures(admin: AdminClient, names: readonly string[], io: CliIo): Promise<void> {
  const wanted = new Set(names);
  const progress = new Progress(io);
  let reported: string | undefined;
  try {
    for (;;) {
      const pending: DeviceErasure[] = [];
      for await (const erasure of admin.items<DeviceErasure>('/api/v1/device-erasures?state=pending'))
        if (wanted.has(erasure.name)) pending.push(erasure);
      if (pending.length === 0) return;
      const { obstacle, remainingBytes } = pending[0]!;
      if (obstacle !== undefined && obstacle !== reported)
        io.err(`warning: the erasure waits: ${obstacle}.\n`);
      reported = obstacle;
      const rest =
        remainingBytes === undefined ? '' : `, ${Math.ceil(remainingBytes / 2 ** 20)} MiB to search`;
      progress.update(() => `erasing ${shortList(pending.map(({ name }) => name))}${rest}`);
      await sleep(POLL_MS);
      if (io.interrupted?.aborted) throw new CommandError('Interrupted.');
    }
  } catch (error) {
    throw error instanceof CommandError
      ? new CommandError(`${error.message}\n${CONTINUES}`, error.exitCode)
      : error;
  } finally {
    progress.end();
  }
}
