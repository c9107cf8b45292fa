// Names the hub and the instant of a backup.
import type { BackupDescription } from '../../backup/format.ts';

export function describeBackup({
  nodeId,
  nodeCount,
  createdAt,
}: Pick<BackupDescription, 'nodeId' | 'nodeCount' | 'createdAt'>): string {
  return `${nodeCount === undefined ? `node ${nodeId}` : `the ${nodeCount}-node cluster`} as of ${createdAt}`;
}
