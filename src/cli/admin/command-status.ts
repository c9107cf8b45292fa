// The text that describes a command and its outcomes.
import type { CommandStatus } from '../../admin/commands/schemas.ts';
import { escapeControlCharacters } from '../../control-characters.ts';
import { formatTimestamp } from '../subcommands.ts';
import { table } from '../terminal/table.ts';

export function formatStored({ id, mqttTopic, duplicate, timestampMs }: CommandStatus): string {
  const earlier = `was stored at ${formatTimestamp(timestampMs)}`;
  const state = duplicate === false ? 'is stored' : duplicate ? `${earlier}, and is not sent again` : earlier;
  return line(`Command ${id} to ${mqttTopic} ${state}.`);
}

export function formatCounts({
  counts: { acknowledged, sent, refused, dropped, waiting },
}: CommandStatus): string {
  return [
    `Acknowledged: ${acknowledged}.`,
    ...(sent > 0 ? [`Sent at QoS 0: ${sent}.`] : []),
    ...(refused > 0 ? [`Refused: ${refused}.`] : []),
    `Dropped: ${dropped}.`,
    `Waiting: ${waiting}.`,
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
    const rows = missing.map(({ clientId, outcome, reason, alreadySent }) => [
      clientId,
      outcome,
      alreadySent ? `${reason}; already sent` : reason,
    ]);
    const omitted = counts.waiting + counts.dropped + counts.refused - missing.length;
    parts.push(
      table(['DEVICE', 'OUTCOME', 'REASON'], rows, columns),
      omitted > 0 ? `and ${omitted} more\n` : '',
    );
  }
  if (state === 'waiting' && expiresAtMs !== null)
    parts.push(line(`The command expires at ${formatTimestamp(expiresAtMs)}.`));
  if (isGroup && !listsMissing && (state === 'waiting' || state === 'dropped'))
    parts.push(line(`To list the devices that lack it: ${again} --missing`));
  else if (state === 'waiting') parts.push(line(`To ask again: ${again}`));
  return parts.join('');
}

function describeReceipt({ receipt }: CommandStatus): string {
  if (receipt === null) return 'waiting (no receipt yet; the device may be offline)';
  const { outcome, reason, alreadySent } = receipt;
  if (outcome === 'sent') return 'sent (at QoS 0, which the device does not confirm)';
  const note = alreadySent ? '; it had been sent, so the device may have it' : '';
  return reason === null ? outcome : `${outcome} (${reason}${note})`;
}

export function shellWord(text: string): string {
  return /^[\w@:.-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

function line(text: string): string {
  return `${escapeControlCharacters(text)}\n`;
}
