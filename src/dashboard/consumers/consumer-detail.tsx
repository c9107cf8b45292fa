import { useRef } from 'preact/hooks';
import type { ConsumerItem, ConsumerDetail as Detail } from '../../admin/monitoring/consumer-routes.ts';
import type { MqttSession } from '../../admin/mqtt/sessions.ts';
import type { Commit } from '../api/changes.ts';
import { get, path } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import { formatCount, plural } from '../format/numbers.ts';
import { link, navigate } from '../state/route.ts';
import { Chart } from '../ui/chart.tsx';
import { Confirm } from '../ui/confirm.tsx';
import { Action } from '../ui/dialog.tsx';
import { Badge, Card, PageHeader, Stat } from '../ui/layout.tsx';
import { Empty, Loaded } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';
import { formatLag } from './lag.ts';
import { ResetOffsets } from './reset-offsets.tsx';

type Position = Detail['partitions'][number] & {
  /** Set if the partition has records but no commit. */
  records?: number;
};

const HISTORY_MS = 3_600_000;

const COLUMNS: Column<Position>[] = [
  { title: 'Topic', class: 'fill', cell: ({ topic }) => <a href={link('topics', { topic })}>{topic}</a> },
  { title: 'Assigned to', class: 'optional', cell: ({ owner }) => owner ?? '–' },
  { title: 'Partition', class: 'number', cell: ({ partition }) => partition },
  {
    title: 'Offset',
    class: 'number',
    cell: ({ topic, partition, offset }) =>
      offset === null ? (
        <Badge tone="warning">no commit</Badge>
      ) : (
        <a href={link('records', { topic, partition, seek: 'offset', at: offset })}>{formatCount(offset)}</a>
      ),
  },
  {
    title: 'Lag',
    class: 'number',
    cell: ({ lag, queued, records }) =>
      records ? `up to ${formatCount(records)}` : formatCount(queued ?? lag),
  },
];

export function ConsumerDetail({ protocol, id }: Pick<ConsumerItem, 'protocol' | 'id'>) {
  const resource = useApi<Detail>(path`consumers/${protocol}/${id}`);
  const isGroup = protocol === 'kafka';
  async function remove(commit: Commit, detail: Detail) {
    const limit = { confirmed: countState(detail) };
    if (isGroup) await commit('DELETE', path`groups/${id}`, undefined, limit);
    else await commit('DELETE', path`mqtt/sessions/${id}`, undefined, limit);
    navigate(link('consumers'));
  }
  return (
    <>
      <PageHeader title={id} note={<a href={link('consumers')}>← All consumers</a>}>
        {!isGroup && !id.startsWith('$bridge/') && (
          <a class="button" href={link('devices', { id })}>
            Device
          </a>
        )}
        {resource.data?.persistent && (
          <Confirm
            label={isGroup ? 'Delete group' : 'Delete session'}
            growing={isGroup ? 'offsets' : 'messages'}
            preview={() => get<Detail>(path`consumers/${protocol}/${id}`)}
            onConfirm={remove}
          >
            {(detail: Detail) => (
              <p>
                Delete <b>{id}</b> and its {describeState(detail)}? This cannot be undone.
              </p>
            )}
          </Confirm>
        )}
        {isGroup && (
          <Action label="Reset offsets" kind="primary">
            {(close) => <ResetOffsets group={id} close={close} />}
          </Action>
        )}
      </PageHeader>
      <Loaded resource={resource}>
        {(detail) => (
          <>
            <div class="stats">
              <Stat
                label="Type"
                value={isGroup ? 'Kafka group' : 'MQTT session'}
                note={detail.reads.join(', ')}
              />
              <Stat label="State" value={detail.state} />
              <Stat
                label={isGroup ? 'Lag' : 'Queued'}
                value={formatLag(detail)}
                note={isGroup ? uncommittedNote(detail) : detail.queuedIsEstimate ? 'An estimate' : ''}
              />
              {!isGroup && detail.persistent && <LostToRetention id={id} />}
            </div>
            <Card title="Lag over time">
              <LagChart {...detail} />
            </Card>
            <Card title="Positions">
              <Table rows={positions(detail)} columns={COLUMNS} empty={<Empty title="No positions yet" />} />
            </Card>
          </>
        )}
      </Loaded>
    </>
  );
}

function positions({ partitions, uncommittedPartitions = [] }: Detail): Position[] {
  const rows = new Map(partitions.map((row) => [`${row.topic}/${row.partition}`, row]));
  for (const row of uncommittedPartitions) {
    const key = `${row.topic}/${row.partition}`;
    rows.set(key, { ...row, offset: null, lag: 0, owner: rows.get(key)?.owner ?? null });
  }
  return [...rows.values()].sort((a, b) => a.topic.localeCompare(b.topic) || a.partition - b.partition);
}

/** A group's committed offsets, or a session's undelivered messages. */
function countState({ protocol, partitions, queued, lag }: Detail): number {
  return protocol === 'kafka' ? partitions.filter(({ offset }) => offset !== null).length : (queued ?? lag);
}

function describeState(detail: Detail): string {
  if (detail.protocol === 'kafka') return plural(countState(detail), 'committed offset');
  const bound = detail.queuedIsEstimate ? 'at-most' : 'exact';
  return `subscriptions and ${plural(countState(detail), 'undelivered message', bound)}`;
}

function uncommittedNote({ uncommittedRecords }: Detail): string {
  return uncommittedRecords ? `Up to ${formatCount(uncommittedRecords)} more without a commit` : '';
}

function LostToRetention({ id }: Pick<ConsumerItem, 'id'>) {
  const { data } = useApi<MqttSession>(path`mqtt/sessions/${id}`);
  const count = data ? formatCount(data.lostToRetention) : '–';
  const lowerBound = data?.lostToRetention ? `At least ${count}` : 'Unknown';
  return (
    <Stat
      label="Lost to retention"
      value={data?.hasUnknownLoss ? lowerBound : count}
      note="Messages deleted before delivery"
    />
  );
}

/** Extends the hub's history with each poll's value, since the hub does not sample every consumer. */
function LagChart({ history, protocol }: Detail) {
  const points = useRef(history);
  const latest = history.at(-1)!;
  points.current = [
    ...points.current.filter(({ atMs }) => atMs < latest.atMs && atMs > latest.atMs - HISTORY_MS),
    latest,
  ];
  return (
    <Chart
      label="Lag over time"
      timesMs={points.current.map(({ atMs }) => atMs)}
      series={[
        { label: 'Lag', color: protocol, values: points.current.map(({ lag, queued }) => queued ?? lag) },
      ]}
    />
  );
}
