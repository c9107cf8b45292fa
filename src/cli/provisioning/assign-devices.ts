// `polylog devices assign`.

import type { MovesConfirmation } from '../../admin/customers/routes.ts';
import type { DeviceResult } from '../../admin/security/device-logins.ts';
import type { AdminClient } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { print } from '../subcommands.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { DeviceFile, updateFile } from './device-file.ts';
import { sendDevices } from './device-requests.ts';
import { awaitErasures, describeRecords, PARTIAL_NOTE } from './erase-devices.ts';
import { appendHistory } from './history-file.ts';
import { type FileOptions, namesWith, printOutcomes, rejectSkipped } from './report.ts';
import { rejectNamesWith, requestedNames, shortList } from './requested-names.ts';

export interface AssignOptions extends FileOptions {
  readonly customer?: string;
  readonly none?: true;
  readonly keepHistory?: true;
  readonly erase?: true;
  readonly partial?: true;
  readonly confirm?: true;
}

const REASONS = {
  'has-history':
    'The new customer would see earlier messages. Use --erase, or allow that with --keep-history, or give the device a new name',
  'not-a-device': 'The user is not marked as a device. Run polylog devices mark',
  interrupted: 'The move did not finish, so the device may have no customer. Run the same command again',
};

const UNERASABLE =
  'A rule with {device} would show messages that no erasure reaches. Add their topics to [device_topics]';

export async function assignDevices(
  admin: AdminClient,
  operands: readonly string[],
  options: AssignOptions,
  io: CliIo,
): Promise<void> {
  if (options.confirm) {
    rejectNamesWith('--confirm', operands);
    return confirmAssignments(admin, options, io);
  }
  const { customer = null, out } = options;
  if (customer === null && !options.none)
    throw new CommandError('Give the customer with --customer NAME, or use --none.', EXIT.usage);
  const devices = [...(await requestedNames(operands, options, io))].map((name) => ({ name }));
  const request = {
    devices,
    customer,
    history: options.erase ? 'erase' : options.keepHistory && 'keep',
    partial: options.partial,
  };
  const results: DeviceResult[] = [];
  let isBackedUp = true;
  const outcomes = await sendDevices(admin, 'assign', request, io, {
    onResult: (result) => results.push(result),
    onNotBackedUp: () => {
      isBackedUp = false;
    },
  });
  if (options.output === 'json') await io.write(results.map((each) => `${JSON.stringify(each)}\n`).join(''));
  else {
    await printOutcomes('Devices assigned', outcomes, options, io);
    const cancelled = results.reduce((sum, { cancelled = 0 }) => sum + cancelled, 0);
    if (cancelled > 0) io.out(`Commands cancelled: ${cancelled}.\n`);
    for (const topic of results.flatMap(({ retainedCommands = [] }) => retainedCommands))
      io.out(`Retained command cleared: ${topic}\n`);
  }
  warnOfDoubts(results, io);
  const changed = namesWith(outcomes, 'changed');
  if (changed.length > 0 && DeviceFile.exists(out, io))
    await updateFile(out, 'the assignment is not in the history', io, (file) =>
      appendHistory(
        file,
        changed.map((username) => ({ event: 'assigned', username, customer })),
      ),
    );
  if (options.erase) await awaitErasures(admin, [...changed, ...namesWith(outcomes, 'unchanged')], io);
  if (options.erase && options.output === 'table') {
    const records = results.reduce((sum, { erasedRecords = 0 }) => sum + erasedRecords, 0);
    const isCountComplete = results.every((result) => result.isCountComplete !== false);
    io.out(describeRecords('erased', { records, isCountComplete }) + (options.partial ? PARTIAL_NOTE : ''));
  }
  rejectSkipped(outcomes, options.erase ? { ...REASONS, 'has-history': UNERASABLE } : REASONS, io);
  if (!isBackedUp)
    throw new CommandError(
      'The assignments are in effect, but not in the backup target, so a restore could undo them. The hub keeps trying; see polylog status.',
    );
}

function warnOfDoubts(results: readonly DeviceResult[], io: CliIo): void {
  const doubtful = results.flatMap(({ name, history }) => (history === 'unknown' ? name : []));
  if (doubtful.length > 0)
    io.err(`warning: the hub could not finish its search for the messages of ${shortList(doubtful)}.\n`);
}

async function confirmAssignments(admin: AdminClient, options: AssignOptions, io: CliIo): Promise<void> {
  const result = await admin.request<MovesConfirmation>('POST', '/api/v1/device-logins:confirm-assignments');
  print(io, options, result, () =>
    result.wasConfirmed
      ? 'The assignments need no confirmation.\n'
      : 'Confirmed the assignments. Customers see their devices again.\n',
  );
}
