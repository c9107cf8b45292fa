import type { Page } from '../../admin/http/paging.ts';
import type { Problem } from '../../admin/monitoring/checks/problem.ts';
import type { HistoryItem, Overview as Summary } from '../../admin/monitoring/overview-routes.ts';
import type { NodeBackup } from '../../admin/node/backup-status.ts';
import type { HubInfo } from '../../admin/node/info.ts';
import { outage } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import type { Protocol } from '../api/types.ts';
import { formatLag } from '../consumers/lag.ts';
import {
  formatBytes,
  formatCompact,
  formatCount,
  formatTime,
  formatUncompressed,
  plural,
} from '../format/numbers.ts';
import { link, setParams, useParams, withQuery } from '../state/route.ts';
import { useStore } from '../state/store.ts';
import { Segmented } from '../ui/controls.tsx';
import { Badge, Card, PageHeader, ProtocolBadge, Stat } from '../ui/layout.tsx';
import { Empty, Failure, Loaded } from '../ui/states.tsx';
import { Table } from '../ui/table.tsx';
import { Backup, NoBackup } from './backup.tsx';
import { Clocks } from './clocks.tsx';
import { FirstMessage } from './first-message.tsx';
import { HistoryCharts } from './history-charts.tsx';
import { Problems } from './problems.tsx';
import { Scrub } from './scrub.tsx';
import { Volumes } from './volumes.tsx';

const RANGES: Record<string, string> = { 5: '5 min', 15: '15 min', 60: '1 hour' };

export function Overview() {
  const { minutes = '60' } = useParams<'minutes'>();
  const info = useApi<HubInfo>('info').data;
  const summary = useApi<Summary>('overview');
  const { data: problems, error } = useApi<Page<Problem>>('problems');
  const backups = useApi<Page<NodeBackup>>('backups').data;
  const isDown = useStore(outage) !== undefined;
  const history = useApi<Page<HistoryItem>>(withQuery('history', { minutes }));
  return (
    <>
      <PageHeader
        title="Overview"
        note={
          info && `Polylog ${info.version} · node ${info.nodeId} · up since ${formatTime(info.startedAtMs)}`
        }
      >
        {problems?.items.length === 0 && !problems.unavailableNodes && !isDown && (
          <Badge tone="good">No problems</Badge>
        )}
        <NoBackup page={backups} />
        <Segmented
          label="Time range"
          options={RANGES}
          value={minutes}
          onChange={(value) => setParams({ minutes: value })}
        />
      </PageHeader>
      {error && !summary.error && (
        <Failure error={new Error(`The problems could not be checked: ${error.message}`)} />
      )}
      <Problems items={problems?.items ?? []} />
      <Loaded resource={summary}>
        {(data) => (
          <>
            {data.records === 0 && <FirstMessage />}
            <Stats summary={data} latest={history.data?.items.at(-1)} />
            <Loaded resource={history}>{({ items }) => <HistoryCharts samples={items} />}</Loaded>
            <Rankings {...data} />
            <Volumes />
            <Clocks />
            <Backup page={backups} />
            <Scrub />
          </>
        )}
      </Loaded>
    </>
  );
}

/** The API ranks MQTT clients by offsets, which include other clients' records. */
function byUnread(consumers: Summary['laggingConsumers']): Summary['laggingConsumers'] {
  return consumers
    .filter(({ queued }) => queued !== 0)
    .sort((a, b) => (b.queued ?? b.lag) - (a.queued ?? a.lag));
}

function Stats({ summary, latest }: { summary: Summary; latest: HistoryItem | undefined }) {
  const { connections, disk, flushedBytesPerDay } = summary;
  const [worst] = byUnread(summary.laggingConsumers);
  const rate = (rates?: Record<Protocol, number>) =>
    rates ? `${formatCompact(rates.kafka + rates.mqtt + rates.http)}/s` : '–';
  return (
    <div class="stats">
      <Stat label="Throughput" value={rate(latest?.appended)} note={`${rate(latest?.delivered)} delivered`} />
      <Stat
        label="Clients"
        value={formatCount(connections.kafka + connections.mqtt)}
        note={`${formatCount(connections.kafka)} Kafka · ${formatCount(connections.mqtt)} MQTT`}
      />
      <Stat
        label="Stored records"
        value={formatCompact(summary.records)}
        note={`in ${plural(summary.topics, 'topic')}`}
      />
      <Stat
        label="Disk"
        value={formatBytes(summary.logBytes)}
        note={[
          formatUncompressed(summary.logBytes, summary.uncompressedLogBytes),
          disk && `${formatBytes(disk.usableBytes)} free`,
        ]
          .filter(Boolean)
          .join(' · ')}
      />
      <Stat
        label="Writes per day"
        value={flushedBytesPerDay === null ? '–' : formatBytes(flushedBytesPerDay)}
        note={flushedBytesPerDay === null ? 'Shown 10 minutes after a start' : 'Estimated flash wear'}
      />
      <Stat
        label="Worst lag"
        value={formatLag(worst ?? { lag: 0 }, formatCompact)}
        note={worst?.id ?? 'Excludes offline sessions'}
      />
    </div>
  );
}

function Rankings({ busiestTopics, laggingConsumers }: Summary) {
  return (
    <div class="columns">
      <Card title="Busiest topics">
        <Table
          rows={busiestTopics}
          empty={<Empty title="No traffic in the last minute" />}
          columns={[
            {
              title: 'Topic',
              class: 'fill',
              cell: ({ topic }) => <a href={link('records', { topic })}>{topic}</a>,
            },
            {
              title: 'Records/s, last minute',
              class: 'number',
              cell: (row) => formatCompact(row.recordsPerSecond),
            },
          ]}
        />
      </Card>
      <Card title="Lagging consumers">
        <Table
          rows={byUnread(laggingConsumers)}
          empty={<Empty title="All groups and connected clients are up to date" />}
          columns={[
            {
              title: 'Consumer',
              class: 'fill',
              cell: ({ protocol, id }) => <a href={link('consumers', { protocol, id })}>{id}</a>,
            },
            { title: 'Protocol', cell: ({ protocol }) => <ProtocolBadge protocol={protocol} /> },
            { title: 'Lag', class: 'number', cell: (consumer) => formatLag(consumer) },
          ]}
        />
      </Card>
    </div>
  );
}
