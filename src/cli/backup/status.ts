// `polylog backups status` and `now`.

import type { Page } from '../../admin/http/paging.ts';
import type { BackupPoint, NodeBackup } from '../../admin/node/backup-status.ts';
import type { AdminClient, AdminOptions } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { formatByteCount, formatTimestamp, print } from '../subcommands.ts';
import type { CliIo } from '../terminal/cli-io.ts';
import { table } from '../terminal/table.ts';

export async function showStatus(admin: AdminClient, options: AdminOptions, io: CliIo): Promise<void> {
  const page = await admin.request<Page<NodeBackup>>('GET', '/api/v1/backups');
  const rows = page.items.map(
    ({ nodeId, state, isOverdue, oldestPointTimeMs, lastPoint, ageMs, storedBytes, url }) => [
      nodeId,
      isOverdue ? 'overdue' : state,
      formatTimestamp(oldestPointTimeMs ?? null),
      formatTimestamp(lastPoint?.timeMs ?? null),
      ageMs === undefined ? null : `${Math.round(ageMs / 1000)}s`,
      storedBytes === undefined ? null : formatByteCount(storedBytes),
      url ?? null,
    ],
  );
  print(io, options, page, () =>
    table(['NODE', 'STATE', 'OLDEST POINT', 'LAST POINT', 'AGE', 'SIZE', 'TARGET'], rows),
  );
  for (const { warning } of page.items) if (warning !== undefined) io.err(`warning: ${warning}\n`);
  const failing = page.items.find(
    ({ state, isOverdue }) => isOverdue || state === 'failing' || state === 'incomplete',
  );
  if (failing !== undefined) throw new CommandError(failing.error ?? 'the backup is overdue');
}

export async function takePoint(admin: AdminClient, options: AdminOptions, io: CliIo): Promise<void> {
  const point = await admin.request<BackupPoint>('POST', '/api/v1/backups');
  print(io, options, point, () => `Restore point ${point.id} holds the hub's present state.\n`);
  if (!point.isComplete)
    throw new CommandError(
      'the point is incomplete; `polylog backups status` names the unavailable partition',
    );
}
