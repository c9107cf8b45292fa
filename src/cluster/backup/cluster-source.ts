// The source of a cluster's restore points. One node takes them, and reads each log from its leader.
import type { CapturedLog, PointSource } from '../../backup/point-source.ts';
import { BACKUP_KEY } from '../metadata/cluster-records.ts';
import { ClusterCut, throwAsBusy } from './cluster-cut.ts';
import { describeCut } from './cluster-snapshot.ts';
import { CoordinatorElection } from './coordinator-election.ts';
import type { NodeParts } from './leader-captures.ts';

export function clusterSource(parts: NodeParts): PointSource {
  const { metadata } = parts.context;
  const election = new CoordinatorElection(parts);
  return {
    election,
    async capture(signal) {
      const cut = await ClusterCut.take(parts, 'point', signal);
      const logs = [...cut.captures].flatMap(([leader, { positions }]) =>
        positions.map(
          (position, index): CapturedLog => ({
            ...position,
            read: (offset) => cut.call(leader, 'slice', { index, offset }).catch(throwAsBusy),
          }),
        ),
      );
      return { hub: describeCut(parts, cut), logs, pauseMs: cut.pauseMs, release: () => cut.release() };
    },
    loadCursor: async () => (await metadata.get(BACKUP_KEY))?.value,
    // The cursor is saved before each point, so a deposed coordinator cannot write one.
    saveCursor: (value) => election.write([{ key: BACKUP_KEY, value }]),
  };
}
