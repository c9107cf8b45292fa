// The text that describes a command and its outcomes.
import type { CommandStatus } from '../../admin/commands/schemas.ts';
import type { DeviceOutcome } from '../../admin/commands/tally.ts';
import { escapeControlCharacters } from '../../control-characters.ts';
import { formatTimestamp } from '../subcommands.ts';
import { table } from '../terminal/table.ts';

/** A listed device whose command was not found. It counts as `waiting` if the search was incomplete. */
export interface NotFound {
  readonly outcome: 'not sent' | 'waiting';
  readonly reason: string | null;
}

type Missing = Omit<DeviceOutcome, 'outcome'> & { readonly outcome: DeviceOutcome['outcome'] | 'not sent' };

/** The outcomes of one ID for a list of devices. */
export interface ListStatus extends Pick<CommandStatus, 'id' | 'state' | 'partial'> {
  readonly counts: CommandStatus['counts'] & { readonly notSent: number };
  readonly missing: readonly Missing[];
}

export function sumUp(id: string, results: ReadonlyMap<string, CommandStatus | NotFound>): ListStatus {
  const counts = { acknowledged: 0, sent: 0, refused: 0, dropped: 0, waiting: 0, notSent: 0 };
  const missing: Missing[] = [];
  let partial = false;
  for (const clientId of [...results.keys()].sort()) {
    const result = results.get(clientId)!;
    if ('outcome' in result) {
      counts[result.outcome === 'waiting' ? 'waiting' : 'notSent']++;
      missing.push({ clientId, ...result, alreadySent: false, timeMs: null });
      partial ||= result.outcome === 'waiting';
      continue;
    }
    counts[result.receipt?.outcome ?? 'waiting']++;
    missing.push(...result.missing);
    partial ||= result.partial;
  }
  // No wait can complete a list with a device that was not sent the command.
  const incomplete = counts.waiting > 0 && counts.notSent === 0 ? 'waiting' : 'dropped';
  const complete = counts.sent > 0 ? 'sent' : 'delivered';
  return { id, state: missing.length > 0 ? incomplete : complete, counts, missing, partial };
}

export function formatStored({ id, mqttTopic, duplicate, timestampMs }: CommandStatus): string {
  const earlier = `was stored at ${formatTimestamp(timestampMs)}`;
  const state = duplicate === false ? 'is stored' : duplicate ? `${earlier}, and is not sent again` : earlier;
  return line(`Command ${id} to ${mqttTopic} ${state}.`);
}

export function formatCounts({
  counts: { acknowledged, sent, refused, dropped, waiting, notSent = 0 },
}: {
  readonly counts: CommandStatus['counts'] & { readonly notSent?: number };
}): string {
  return [
    `Acknowledged: ${acknowledged}.`,
    ...(sent > 0 ? [`Sent at QoS 0: ${sent}.`] : []),
    ...(refused > 0 ? [`Refused: ${refused}.`] : []),
    `Dropped: ${dropped}.`,
    `Waiting: ${waiting}.`,
    ...(notSent > 0 ? [`Not sent: ${notSent}.`] : []),
  ].join(' ');
}

export function formatStatus(
  status: CommandStatus,
  listsMissing: boolean,
  columns: number | undefined,
): string {
  const { id, to, state, counts, missing, expiresAtMs } = status;
  const isGroup = to.startsWith('@');
  const again = `polylog devices receipts ${shellWord(id)} --to ${shellWord(to)}`;
  const parts = [line(isGroup ? formatCounts(status) : `${to}: ${describeReceipt(status)}`)];
  if (isGroup && listsMissing && missing.length > 0) {
    const omitted = counts.waiting + counts.dropped + counts.refused - missing.length;
    parts.push(formatMissing(missing, columns), omitted > 0 ? `and ${omitted} more\n` : '');
  }
  if (state === 'waiting' && expiresAtMs !== null)
    parts.push(line(`The command expires at ${formatTimestamp(expiresAtMs)}.`));
  if (isGroup && !listsMissing && (state === 'waiting' || state === 'dropped'))
    parts.push(line(`To list the devices that lack it: ${again} --missing`));
  else if (state === 'waiting') parts.push(line(`To ask again: ${again}`));
  return parts.join('');
}

export function formatMissing(missing: readonly Missing[], columns: number | undefined): string {
  const rows = missing.map(({ clientId, outcome, reason, alreadySent }) => [
    clientId,
    outcome,
    alreadySent ? `${reason}; ${reason === 'erased' ? 'may have it' : 'already sent'}` : reason,
  ]);
  return table(['DEVICE', 'OUTCOME', 'REASON'], rows, columns);
}

function describeReceipt({ receipt }: CommandStatus): string {
  if (receipt === null) return 'waiting (no receipt yet; the device may be offline)';
  const { outcome, reason, alreadySent } = receipt;
  if (outcome === 'sent') return 'sent (at QoS 0, which the device does not confirm)';
  if (reason === 'erased') return 'dropped (erased; the device may have it)';
  const note = alreadySent ? '; it had been sent, so the device may have it' : '';
  return reason === null ? outcome : `${outcome} (${reason}${note})`;
}

export function shellWord(text: string): string {
  return /^[\w@:./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

function line(text: string): string {
  return `${escapeControlCharacters(text)}\n`;
}
