// The source of a cluster's restore points. One node takes them, and reads each log from its leader.
import type { CapturedLog, PointSource } from '../../backup/point-source.ts';
import { BACKUP_KEY } from '../metadata/cluster-records.ts';
import { ClusterCut, throwAsBusy } from './cluster-cut.ts';
import { describeCut } from './cluster-snapshot.ts';
import { CoordinatorElection } from './coordinator-election.ts';
import type { NodeParts } from './leader-captures.ts';

/** A failover is shorter, and must not make a point incomplete. */
const UNAVAILABLE_MS = 30_000;

export function clusterSource(parts: NodeParts): PointSource {
  const { metadata, clock } = parts.context;
  const election = new CoordinatorElection(parts);
  /** The monotonic time of the first attempt since the last complete capture. */
  let tryingSinceMs: number | undefined;
  const tolerates = (): boolean => {
    tryingSinceMs ??= clock.monotonic();
    return clock.monotonic() - tryingSinceMs >= UNAVAILABLE_MS;
  };
  return {
    election,
    async capture(signal) {
      const cut = await ClusterCut.take(parts, 'point', signal, tolerates);
      const logs: CapturedLog[] = [];
      const unavailable = [...cut.unavailable];
      for (const [leader, { positions, uncommitted }] of cut.captures) {
        for (const [index, position] of positions.entries()) {
          const read = (offset: number) => cut.call(leader, 'slice', { index, offset }).catch(throwAsBusy);
          if (uncommitted?.includes(index)) unavailable.push(position);
          else logs.push({ ...position, read });
        }
      }
      if (unavailable.length === 0) tryingSinceMs = undefined;
      return {
        hub: describeCut(parts, cut),
        logs,
        unavailable,
        pauseMs: cut.pauseMs,
        release: () => cut.release(),
      };
    },
    loadCursor: async () => (await metadata.get(BACKUP_KEY))?.value,
    // The cursor is saved before each point, so a deposed coordinator cannot write one.
    saveCursor: (value) => election.write([{ key: BACKUP_KEY, value }]),
  };
}
