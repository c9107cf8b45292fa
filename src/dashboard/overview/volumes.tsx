import type { Page } from '../../admin/http/paging.ts';
import type { Volume, VolumeMove } from '../../admin/node/volumes.ts';
import { useApi } from '../api/hooks.ts';
import { formatBytes, formatCount } from '../format/numbers.ts';
import { link } from '../state/route.ts';
import { Badge, Card } from '../ui/layout.tsx';
import { Empty } from '../ui/states.tsx';
import { Table } from '../ui/table.tsx';

/** Shown only if a node has a pool. */
export function Volumes() {
  const volumes = useApi<Page<Volume>>('volumes').data?.items ?? [];
  if (volumes.every(({ name }) => name === 'default')) return null;
  const moves = volumes.flatMap(({ nodeId, moves }) => moves.map((move) => ({ ...move, nodeId })));
  return (
    <>
      <Card title="Volumes">
        <Table
          rows={volumes}
          empty={<Empty title="No node has answered" />}
          columns={[
            { title: 'Node', cell: ({ nodeId }) => nodeId },
            { title: 'Volume', cell: ({ name }) => name },
            { title: 'State', cell: (volume) => <State {...volume} /> },
            { title: 'Partitions', cell: ({ partitions }) => formatCount(partitions) },
            { title: 'Logs', cell: ({ logBytes }) => formatBytes(logBytes) },
            {
              title: 'Free',
              cell: ({ usableBytes, totalBytes }) =>
                usableBytes === null || totalBytes === null
                  ? '–'
                  : `${formatBytes(usableBytes)} of ${formatBytes(totalBytes)}`,
            },
            {
              title: 'Path or problem',
              class: 'fill',
              cell: ({ path, problem }) => <span title={problem ?? path}>{problem ?? path}</span>,
            },
          ]}
        />
      </Card>
      {moves.length > 0 && (
        <Card title="Moves between volumes">
          <Table
            rows={moves}
            empty={<Empty title="No moves" />}
            columns={[
              { title: 'Node', cell: ({ nodeId }) => nodeId },
              { title: 'Topic', cell: ({ topic }) => <a href={link('topics', { topic })}>{topic}</a> },
              { title: 'Partition', cell: ({ partition }) => partition },
              { title: 'Move', cell: ({ from, to }) => `${from} → ${to}` },
              { title: 'Progress', class: 'fill', cell: (move) => progressOf(move) },
            ]}
          />
        </Card>
      )}
    </>
  );
}

function State({ state, cordoned, default: isDefault }: Volume) {
  return (
    <>
      <Badge tone={state === 'online' ? 'good' : 'bad'}>
        {state === 'below-reserve' ? 'below reserve' : state}
      </Badge>{' '}
      {isDefault && <Badge>default</Badge>} {cordoned && <Badge>cordoned</Badge>}
    </>
  );
}

function progressOf({ copiedBytes, totalBytes, error }: VolumeMove): string {
  if (error !== null) return `Retrying: ${error}`;
  return totalBytes === 0 ? 'Waiting' : `${formatBytes(copiedBytes)} of ${formatBytes(totalBytes)}`;
}
