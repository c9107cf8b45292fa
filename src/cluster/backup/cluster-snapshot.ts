// Presents one instant of a cluster as the snapshot of a single node.
import { basename } from 'node:path';
import { type SnapshotFile, TopicLayout, topicOfDirectoryName } from '../../../storage/backup/index.ts';
import { DEFAULT_LOG_DIR } from '../../../storage/index.ts';
import type { Snapshot } from '../../backup/backups.ts';
import { withFormat } from '../../backup/format.ts';
import type { HubDescription } from '../../backup/point-source.ts';
import { ClusterCut, throwAsBusy } from './cluster-cut.ts';
import type { NodeParts } from './leader-captures.ts';
import type { FilePiece } from './messages.ts';
import { singleNodeMetadata } from './single-node-metadata.ts';

/** @throws BackupError busy, or the signal's reason */
export async function takeClusterSnapshot(parts: NodeParts, signal: AbortSignal): Promise<Snapshot> {
  const cut = await ClusterCut.take(parts, 'archive', signal).catch(throwAsBusy);
  const features = [...cut.captures.values()].flatMap((capture) => capture.features);
  const description = withFormat(features, describeCut(parts, cut));
  return { description, files: () => filesOf(cut), release: () => cut.release() };
}

export function describeCut({ context, store }: NodeParts, cut: ClusterCut): HubDescription {
  // The same for every coordinator.
  const nodeId = Math.min(...context.view.nodes.keys());
  const placements = cut.logs.flatMap(({ leaderEpoch: _, ...log }) =>
    log.volume === DEFAULT_LOG_DIR ? [] : log,
  );
  return {
    createdAt: new Date(cut.atMs).toISOString(),
    clusterId: store.identity.clusterId,
    nodeId,
    nodeCount: context.view.nodes.size,
    metadata: singleNodeMetadata(cut.metadata, nodeId),
    clock: store.clockKeeper?.record,
    ...(placements.length > 0 && { placements }),
  };
}

async function* filesOf(cut: ClusterCut): AsyncGenerator<SnapshotFile> {
  // Each node numbers the directories of topics that differ only in case in its own order.
  const layout = new TopicLayout('');
  for (const { topic, topicId } of cut.logs) layout.reserve(topic, topicId);
  for (const nodeId of cut.captures.keys()) {
    const pieces = piecesFrom(cut, nodeId);
    for (let next = await pieces.next(); !next.done; next = await pieces.next()) {
      const file = next.value as Exclude<FilePiece, Buffer>;
      const path = file.path.replace(/(?<=\/)[^/]+/, (name) =>
        basename(layout.pathOf(topicOfDirectoryName(name))),
      );
      yield { ...file, path, chunks: take(pieces, file.byteSize) };
    }
  }
}

async function* piecesFrom(cut: ClusterCut, nodeId: number): AsyncGenerator<FilePiece> {
  for (;;) {
    const { pieces } = await cut.call(nodeId, 'read');
    if (pieces.length === 0) return;
    yield* pieces;
  }
}

async function* take(pieces: AsyncIterator<FilePiece>, byteSize: number): AsyncGenerator<Buffer> {
  for (let remaining = byteSize; remaining > 0;) {
    const chunk: Buffer = (await pieces.next()).value;
    remaining -= chunk.length;
    yield chunk;
  }
}
