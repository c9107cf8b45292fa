// `devices send --from` and `devices receipts --from`. Each listed device has its own command with the same ID, and the hub
// stores no list, so this makes one request for each device and adds up the outcomes.
import { setTimeout as sleep } from 'node:timers/promises';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import type { CommandStatus } from '../../admin/commands/schemas.ts';
import { escapeControlCharacters } from '../../control-characters.ts';
import { CommandError } from '../command-error.ts';
import { type NameOptions, requestedNames } from '../provisioning/requested-names.ts';
import { print, queryString } from '../subcommands.ts';
import { EXIT } from '../terminal/cli-io.ts';
import { Progress } from '../terminal/progress.ts';
import {
  formatCounts,
  formatMissing,
  type ListStatus,
  type NotFound,
  shellWord,
  sumUp,
} from './command-status.ts';
import {
  type Context,
  commandFields,
  EXIT_BY_STATE,
  type FollowOptions,
  isTemporary,
  isUncertain,
  lookUp,
  lookUpAgain,
  PATH,
  RETRY_DELAY_MS,
  RETRY_MS_MAX,
  type SendOptions,
  warnOfDoubts,
} from './send-command.ts';

type ListOptions = NameOptions & { readonly from: string };
type Results = Map<string, CommandStatus | NotFound>;

const REQUESTS_PENDING_MAX = 32;
/** The check stops at this many, because the hub compares each unknown name with all devices. */
const REFUSALS_SHOWN_MAX = 10;
const POLL_MS_MIN = 250;
/** These concern one device. Any other error would recur for the rest of the list. */
const DEVICE_CODES = ['not_found', 'forbidden', 'conflict', 'schema_mismatch', 'limit_reached'];

const isAboutDevice = (error: unknown): error is CommandError =>
  error instanceof CommandError && DEVICE_CODES.includes(error.code ?? '');

/** Returns the exit code. */
export async function sendToList(
  context: Context,
  operands: readonly string[],
  options: SendOptions & ListOptions,
): Promise<number> {
  const { admin, io } = context;
  const [text] = operands;
  const { from, file, subtopic } = options;
  if (from === '-' && text === undefined && (file ?? '-') === '-')
    throw new CommandError(
      'Standard input has the names, so give the payload as an argument or with --file.',
      EXIT.usage,
    );
  const names = [...(await requestedNames([], options, io))];
  if (operands.length > 1 || (text !== undefined && (text.startsWith('@') || names.includes(text))))
    throw new CommandError(
      `Give either a target such as "${text}" or --from. If that is the payload, pass it with --file. Nothing was sent.`,
      EXIT.usage,
    );
  const fields = { ...(await commandFields(io, text, options)), subtopic };
  await requireRecipients(context, names, subtopic);
  // The ID is printed first, because Ctrl-C may end the command.
  if (options.output === 'table')
    io.out(
      `${escapeControlCharacters(`Sending command ${fields.id} to the devices of ${from}: ${names.length}.`)}\n`,
    );
  const results: Results = new Map();
  let refusal: CommandError | undefined;
  await forEachDevice(context, 'sending', names, async (to) => {
    try {
      results.set(to, await admin.request<CommandStatus>('POST', PATH, { body: { ...fields, to } }));
    } catch (error) {
      if (!isAboutDevice(error)) throw error;
      refusal ??= error;
      results.set(to, { outcome: 'not sent', reason: error.message });
    }
  }).catch((error: unknown) => {
    if (!(error instanceof CommandError) || (results.size === 0 && !isUncertain(error))) throw error;
    const advice = `Stopped after about ${results.size} of ${names.length} devices. To send nothing twice, repeat this within 10 minutes with --id ${shellWord(fields.id)}`;
    throw new CommandError(`${error.message}\n${advice}`, error.exitCode);
  });
  const stored = [...results.values()].filter((result) => 'id' in result);
  const duplicates = stored.filter(({ duplicate }) => duplicate).length;
  if (options.output === 'table' && duplicates > 0)
    io.out(`Stored earlier, and not sent again: ${duplicates}.\n`);
  const exitCode = await follow(context, fields.id, results, options, { duplicates });
  if (refusal === undefined) return exitCode;
  throw new CommandError(
    `The hub refused the command for ${names.length - stored.length} of ${names.length} devices. The first error: ${refusal.message}`,
  );
}

/** Returns the exit code. */
export async function showList(
  context: Context,
  id: string,
  options: FollowOptions & ListOptions,
): Promise<number> {
  const { admin, io } = context;
  const names = [...(await requestedNames([], options, io))];
  const results: Results = new Map();
  await forEachDevice(context, 'reading', names, async (to) => {
    try {
      results.set(to, await lookUp(admin, id, { to }, 0, options));
    } catch (error) {
      if (!isAboutDevice(error)) throw error;
      if (error.code === 'not_found') results.set(to, { outcome: 'not sent', reason: error.hint ?? null });
      else results.set(to, { outcome: 'waiting', reason: error.message });
    }
  });
  const exitCode = await follow(context, id, results, options);
  const isAnyUnsent = results.values().some((result) => 'outcome' in result);
  const newest = isAnyUnsent
    ? await lookUp(admin, id, { to: undefined }, 0, options).catch(() => undefined)
    : undefined;
  if (newest?.to.startsWith('@'))
    io.err(
      `warning: a command to ${escapeControlCharacters(newest.to)} has this ID too, and is not counted. Use --to for it.\n`,
    );
  return exitCode;
}

/** @throws CommandError unless the hub knows every device, and the caller may send to it */
async function requireRecipients(
  context: Context,
  names: readonly string[],
  subtopic: string | undefined,
): Promise<void> {
  const refusals: string[] = [];
  await forEachDevice(context, 'checking', names, async (to) => {
    if (refusals.length >= REFUSALS_SHOWN_MAX) return;
    await context.admin
      .request('GET', `/api/v1/command-recipients${queryString({ to, subtopic })}`)
      .catch((error) => {
        if (!isAboutDevice(error)) throw error;
        refusals.push(error.message);
      });
  });
  if (refusals.length === 0) return;
  const lines = [...new Set(refusals)].sort().slice(0, REFUSALS_SHOWN_MAX);
  if (refusals.length >= REFUSALS_SHOWN_MAX) lines.push('Further errors are not shown.');
  throw new CommandError(`${lines.join('\n')}\nNothing was sent.`);
}

/** Asks about the waiting devices again until the wait ends, and prints the sum. */
async function follow(
  context: Context,
  id: string,
  results: Results,
  options: FollowOptions & ListOptions,
  extras: { readonly duplicates?: number } = {},
): Promise<number> {
  const { admin, io } = context;
  let deadlineMs = performance.now() + options.wait;
  let failure: CommandError | undefined;
  for (let pauseMs = POLL_MS_MIN; performance.now() < deadlineMs;) {
    const waiting = new Map<string, CommandStatus>();
    for (const [name, result] of results)
      if ('id' in result && result.state === 'waiting') waiting.set(name, result);
    if (waiting.size === 0) break;
    await sleep(Math.max(0, Math.min(pauseMs, deadlineMs - performance.now())));
    const startMs = performance.now();
    failure = undefined;
    await forEachDevice(context, formatCounts(sumUp(id, results)), [...waiting.keys()], async (name) => {
      try {
        results.set(name, await lookUpAgain(admin, waiting.get(name)!, 0, options));
      } catch (error) {
        // One device's error must not hide the outcomes of the others.
        if (!isAboutDevice(error)) throw error;
        failure = error;
      }
    }).catch((error: unknown) => {
      if (!(error instanceof CommandError)) throw error;
      failure = error;
      // The hub may be restarting. Any other error, such as an ended login, would recur.
      if (error.exitCode !== EXIT.unreachable) deadlineMs = 0;
    });
    // The hub spends at most half of the wait on these requests.
    pauseMs = Math.max(POLL_MS_MIN, performance.now() - startMs);
  }
  const status = { ...sumUp(id, results), ...extras };
  print(io, options, status, (_, columns) => formatList(status, options, columns));
  warnOfDoubts(io, status, failure);
  return EXIT_BY_STATE[status.state];
}

function formatList(
  status: ListStatus,
  { from, column, missing }: FollowOptions & ListOptions,
  columns: number | undefined,
): string {
  const counts = `${formatCounts(status)}\n`;
  if (status.missing.length === 0) return counts;
  if (missing) return counts + formatMissing(status.missing, columns);
  const list = `--from ${shellWord(from)}${column === undefined ? '' : ` --column ${shellWord(column)}`}`;
  const again = `polylog devices receipts ${shellWord(status.id)} ${list} --missing`;
  return `${counts}To list the devices that lack it: ${escapeControlCharacters(again)}\n`;
}

/**
 * Repeats an action after a temporary error, such as an exhausted quota, until no device has succeeded for a minute.
 * The first device goes alone, so that a wrong password counts as one failed login.
 */
async function forEachDevice(
  { io }: Context,
  label: string,
  names: readonly string[],
  action: (name: string) => Promise<void>,
): Promise<void> {
  const progress = new Progress(io);
  let doneCount = 0;
  let lastDoneMs = performance.now();
  let failure: { readonly error: unknown } | undefined;
  const run = async (name: string): Promise<void> => {
    while (failure === undefined) {
      try {
        await action(name);
        lastDoneMs = performance.now();
        doneCount++;
        return progress.update(() => `${label} ${doneCount} of ${names.length} devices`);
      } catch (error) {
        const mayRetry = error instanceof CommandError && isTemporary(error);
        if (mayRetry && performance.now() - lastDoneMs < RETRY_MS_MAX) await sleep(RETRY_DELAY_MS);
        else failure ??= { error };
      }
    }
  };
  await run(names[0]!);
  await mapConcurrently(names.slice(1), REQUESTS_PENDING_MAX, run);
  progress.end();
  if (failure !== undefined) throw failure.error;
}
