// Sends a command or looks one up, and follows it until every device has an outcome or the wait ends.

import { createReadStream } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { newCommandId } from '../../admin/commands/command-id.ts';
import type { CommandStatus, NewCommandBody } from '../../admin/commands/schemas.ts';
import { escapeControlCharacters } from '../../control-characters.ts';
import { readStream } from '../../read-stream.ts';
import type { AdminClient, AdminOptions } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { print, queryString } from '../subcommands.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { Progress } from '../terminal/progress.ts';
import { formatCounts, formatStatus, formatStored, shellWord } from './command-status.ts';

export interface Context {
  readonly admin: AdminClient;
  readonly io: CliIo;
}

export interface FollowOptions extends AdminOptions {
  /** In milliseconds. */
  readonly wait: number;
  readonly missing?: true;
}

export interface SendOptions extends FollowOptions {
  readonly subtopic?: string;
  readonly file?: string;
  /** In seconds. */
  readonly expiry?: number;
  readonly id?: string;
}

export const PATH = '/api/v1/commands';
export const EXIT_BY_STATE = { delivered: EXIT.done, sent: EXIT.done, dropped: 4, waiting: 5 } as const;
/** The most that fits the request's body in base64. */
const PAYLOAD_BYTES_MAX = 6 * 1000 * 1000;
const MISSING_MAX = 100_000;
const DEVICE_POLL_MS = 20_000;
/** Each request for a group counts all of its receipts again, so a larger group is asked less often. */
const GROUP_POLL_MS = 1000;
const GROUP_POLL_MS_PER_DEVICE = 0.2;
export const RETRY_DELAY_MS = 500;
/** The hub recognizes a retry for ten minutes. */
export const RETRY_MS_MAX = 60_000;
const TEMPORARY_CODES = ['not_ready', 'too_many_requests', 'quota_exceeded'];

/** Returns the exit code. */
export async function sendCommand(
  context: Context,
  target: string,
  text: string | undefined,
  options: SendOptions,
): Promise<number> {
  const { admin, io } = context;
  const [to, ...levels] = target.split('/');
  const subtopic = [...levels, ...(options.subtopic === undefined ? [] : [options.subtopic])];
  const fields = await commandFields(io, text, options);
  const body: NewCommandBody = {
    ...fields,
    to: to!,
    subtopic: subtopic.length === 0 ? undefined : subtopic.join('/'),
  };
  const deadlineMs = performance.now() + options.wait;
  let status: CommandStatus | undefined;
  const retryUntilMs = Math.min(deadlineMs, performance.now() + RETRY_MS_MAX);
  for (let mayBeStored = false; status === undefined;) {
    try {
      status = await admin.request<CommandStatus>('POST', PATH, { body });
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      mayBeStored ||= isUncertain(error);
      if (isTemporary(error) && performance.now() + RETRY_DELAY_MS < retryUntilMs) {
        await sleep(RETRY_DELAY_MS);
        continue;
      }
      if (!mayBeStored) throw error;
      const advice = `The command may be stored. To send it only once, repeat this within 10 minutes with --id ${shellWord(fields.id)}`;
      throw new CommandError(`${error.message}\n${advice}`, error.exitCode);
    }
  }
  return follow(context, status, deadlineMs, options);
}

/** The fields of a request that do not depend on its target. */
export async function commandFields(
  io: CliIo,
  text: string | undefined,
  options: SendOptions,
): Promise<Omit<NewCommandBody, 'to'> & { readonly id: string }> {
  const payload = await readPayload(io, text, options.file);
  return {
    payload: payload.toString('base64'),
    payloadEncoding: 'base64',
    expirySeconds: options.expiry,
    id: options.id ?? newCommandId(Date.now()),
    missingMax: missingMax(options),
  };
}

/** Returns the exit code. */
export async function showCommand(
  context: Context,
  id: string,
  to: string | undefined,
  options: FollowOptions,
): Promise<number> {
  const deadlineMs = performance.now() + options.wait;
  const status = await lookUp(context.admin, id, { to }, 0, options);
  const exitCode = await follow(context, status, deadlineMs, options);
  if (to === undefined)
    context.io.err(
      `This is only the command to ${escapeControlCharacters(status.to)}. Other devices may have the same ID; name them with --to or --from.\n`,
    );
  return exitCode;
}

async function follow(
  { admin, io }: Context,
  first: CommandStatus,
  deadlineMs: number,
  options: FollowOptions,
): Promise<number> {
  // The ID is printed before the wait, which Ctrl-C may end.
  if (options.output === 'table') io.out(formatStored(first));
  const devices = Object.values(first.counts).reduce((sum, count) => sum + count);
  const isGroup = first.to.startsWith('@');
  const groupPollMs = Math.max(GROUP_POLL_MS, devices * GROUP_POLL_MS_PER_DEVICE);
  const pollMs = isGroup ? Math.min(groupPollMs, DEVICE_POLL_MS) : DEVICE_POLL_MS;
  const progress = new Progress(io);
  let status = first;
  let failure: CommandError | undefined;
  while (status.state === 'waiting' && performance.now() < deadlineMs) {
    progress.update(() => formatCounts(status));
    const waitMs = Math.ceil(Math.min(pollMs, deadlineMs - performance.now()));
    try {
      status = await lookUpAgain(admin, first, Math.max(0, waitMs), options);
      failure = undefined;
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      failure = error;
      if (error.exitCode !== EXIT.unreachable && !isTemporary(error)) break;
      await sleep(Math.min(RETRY_DELAY_MS, Math.max(0, waitMs)));
    }
  }
  progress.end();
  print(io, options, status, (_, columns) => formatStatus(status, options.missing === true, columns));
  warnOfDoubts(io, status, failure);
  return EXIT_BY_STATE[status.state];
}

export function warnOfDoubts(
  io: CliIo,
  { partial }: Pick<CommandStatus, 'partial'>,
  failure: CommandError | undefined,
): void {
  // The command is stored, so a script must not take this for a failure to send it.
  if (failure !== undefined) io.err(`warning: the outcome may be out of date. ${failure.message}\n`);
  if (partial)
    io.err(
      'warning: receipts were deleted or could not all be read, so a waiting device may have the command.\n',
    );
}

/** @throws CommandError, also if a later command has taken the ID */
export async function lookUpAgain(
  admin: AdminClient,
  first: CommandStatus,
  waitMs: number,
  options: FollowOptions,
): Promise<CommandStatus> {
  const latest = await lookUp(admin, first.id, { mqttTopic: first.mqttTopic }, waitMs, options);
  if (latest.offset !== first.offset || latest.partition !== first.partition)
    throw new CommandError(`A later command to ${latest.mqttTopic} has the same ID.`, EXIT.failed, {
      code: 'conflict',
    });
  return { ...first, ...latest };
}

export function lookUp(
  admin: AdminClient,
  id: string,
  target: { readonly to: string | undefined } | { readonly mqttTopic: string },
  waitMs: number,
  options: FollowOptions,
): Promise<CommandStatus> {
  const query = queryString({ ...target, waitMs, missingMax: missingMax(options) });
  return admin.request<CommandStatus>('GET', `${PATH}/${encodeURIComponent(id)}${query}`);
}

function missingMax({ missing }: FollowOptions): number | undefined {
  return missing ? MISSING_MAX : undefined;
}

export function isTemporary({ code }: CommandError): boolean {
  return TEMPORARY_CODES.includes(code ?? '');
}

export function isUncertain({ exitCode, code }: CommandError): boolean {
  if (code === undefined) return exitCode !== EXIT.usage;
  return ['not_ready', 'storage', 'internal'].includes(code);
}

async function readPayload(io: CliIo, text: string | undefined, file: string | undefined): Promise<Buffer> {
  if (text !== undefined && file !== undefined)
    throw new CommandError('Give either a payload or --file, not both.', EXIT.usage);
  if (text !== undefined) return Buffer.from(text);
  const missing = new CommandError(
    "Give the payload as an argument, with --file or on standard input. For an empty one, pass ''.",
    EXIT.usage,
  );
  if (file === undefined && io.stdinIsTty) throw missing;
  const input = (file ?? '-') === '-' ? io.input : createReadStream(path.resolve(io.workingDirectory, file!));
  const payload = await readStream(input, PAYLOAD_BYTES_MAX).catch(({ message }: Error) => {
    throw new CommandError(`The payload cannot be read: ${message}`);
  });
  if (payload === undefined)
    throw new CommandError(`The payload cannot be read: it exceeds ${PAYLOAD_BYTES_MAX} bytes`);
  if (payload.length === 0) throw missing;
  return payload;
}
