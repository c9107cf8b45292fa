import type { Page } from '../../admin/http/paging.ts';
import type { NodeClock } from '../../admin/node/clock.ts';
import type { Commit } from '../api/changes.ts';
import { get } from '../api/client.ts';
import { useApi, useRole } from '../api/hooks.ts';
import { formatSpan } from '../devices/device.ts';
import { formatTime } from '../format/numbers.ts';
import { Confirm } from '../ui/confirm.tsx';
import { Badge, Card } from '../ui/layout.tsx';
import { Empty } from '../ui/states.tsx';
import { Table } from '../ui/table.tsx';
import { Time } from '../ui/time.tsx';

const DAY_MS = 86_400_000;

/** Shown only while a node does not trust its system clock, or has skipped more than a day. */
export function Clocks() {
  const nodes = useApi<Page<NodeClock>>('clock').data?.items ?? [];
  const isAdmin = useRole('admin');
  if (nodes.every(({ state, unconfirmedMs }) => state === 'trusted' && unconfirmedMs <= DAY_MS)) return null;
  return (
    <Card title="Clocks">
      <Table
        rows={nodes}
        empty={<Empty title="No node has answered" />}
        columns={[
          { title: 'Node', cell: ({ nodeId }) => nodeId },
          {
            title: 'State',
            cell: ({ state }) => <Badge tone={state === 'trusted' ? 'good' : 'bad'}>{state}</Badge>,
          },
          {
            title: 'Skipped',
            cell: ({ unconfirmedMs }) => (unconfirmedMs > 0 ? formatSpan(unconfirmedMs) : ''),
          },
          { title: 'Hub time', cell: ({ timeMs }) => <Time ms={timeMs} /> },
          { title: 'System time', class: 'fill', cell: ({ systemTimeMs }) => <Time ms={systemTimeMs} /> },
          {
            title: 'Action',
            cell: (node) => isAdmin && isAcceptable(node) && <Accept {...node} />,
          },
        ]}
      />
    </Card>
  );
}

function isAcceptable({ state, unconfirmedMs }: NodeClock): boolean {
  return state === 'behind' || (state !== 'skewed' && unconfirmedMs > 0);
}

function Accept({ nodeId }: NodeClock) {
  async function preview() {
    const node = (await get<Page<NodeClock>>('clock')).items.find((each) => each.nodeId === nodeId);
    if (node === undefined) throw new Error(`Node ${nodeId} does not answer.`);
    return node;
  }
  async function accept(commit: Commit, { unconfirmedMs }: NodeClock) {
    const confirmed = Math.ceil(unconfirmedMs);
    const { items } = await commit<Page<NodeClock>>('POST', 'clock:accept', { nodeId }, { confirmed });
    if (!items.some((node) => node.nodeId === nodeId))
      throw new Error(`Node ${nodeId} has not confirmed it. Check its clock again.`);
  }
  return (
    <Confirm label="Accept" title={`Accept the clock of node ${nodeId}`} preview={preview} onConfirm={accept}>
      {({ systemTimeMs }: NodeClock) => (
        <p>
          Is it really {formatTime(systemTimeMs)}? Records, sessions and offsets that have expired by then are
          deleted.
        </p>
      )}
    </Confirm>
  );
}
