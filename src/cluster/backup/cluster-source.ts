// The source of a cluster's restore points. The controller takes them, and reads each log from its leader.
import { StorageError } from '../../../storage/index.ts';
import { BackupError } from '../../backup/format.ts';
import type { CapturedLog, PointSource } from '../../backup/point-source.ts';
import { BACKUP_KEY, CONTROLLER_KEY, unchanged } from '../metadata/cluster-records.ts';
import { ClusterCut } from './cluster-cut.ts';
import { describeCut } from './cluster-snapshot.ts';
import type { NodeParts } from './leader-captures.ts';

export function clusterSource(parts: NodeParts): PointSource {
  const { nodeId, metadata, view } = parts.context;
  return {
    isResponsible: () => view.controller?.nodeId === nodeId,
    async capture(signal) {
      const cut = await ClusterCut.take(parts, 'point', signal);
      const logs = [...cut.captures].flatMap(([leader, { positions }]) =>
        positions.map(
          (position, index): CapturedLog => ({
            ...position,
            read: (offset) => cut.call(leader, 'slice', { index, offset }).catch(captureAgain),
          }),
        ),
      );
      return { hub: describeCut(parts, cut), logs, pauseMs: cut.pauseMs, release: () => cut.release() };
    },
    loadCursor: async () => (await metadata.get(BACKUP_KEY))?.value,
    // The guard keeps a deposed controller from writing a point, because the cursor is saved before each.
    async saveCursor(value) {
      const { controller } = view;
      const result =
        controller?.nodeId === nodeId
          ? await metadata.transact({
              if: [unchanged(CONTROLLER_KEY, controller.revision)],
              put: [{ key: BACKUP_KEY, value }],
            })
          : undefined;
      if (result?.outcome === 'unknown') throw result.cause;
      if (result?.outcome !== 'applied')
        throw new BackupError('busy', 'this node is no longer the controller');
    },
  };
}

function captureAgain(error: unknown): never {
  throw error instanceof StorageError ? new BackupError('busy', error.message) : error;
}
