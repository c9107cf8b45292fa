import { lastErrorLabel, sinkState } from '../../admin/forwarder-states.ts';
import type { SinkItem } from '../../admin/sinks/routes.ts';
import { path } from '../api/client.ts';
import { ResetCursors } from '../consumers/reset-offsets.tsx';
import { formatAge, formatCount, formatTime, plural } from '../format/numbers.ts';
import { Dismiss, givenUpRecords, listGivenUp, lostRecords, RecordLink } from '../queues/undelivered.tsx';
import { Confirm } from '../ui/confirm.tsx';
import { Action } from '../ui/dialog.tsx';
import { Badge, Card, PageHeader } from '../ui/layout.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { Empty } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';
import { Release, Review } from './rejected.tsx';
import { FlushSink, TestSink } from './sink-actions.tsx';

const TONES = {
  waiting: 'bad',
  starting: undefined,
  running: 'good',
  retrying: 'bad',
  paused: 'warning',
  'topic missing': 'warning',
} as const;

const COLUMNS: Column<SinkItem>[] = [
  {
    title: 'Sink',
    class: 'key',
    cell: ({ name, topics, url }) => (
      <>
        <span>{name}</span>
        <span class="muted">
          {topics.join(', ')} → {url}
        </span>
      </>
    ),
  },
  { title: 'State', class: 'fill', cell: (sink) => <State {...sink} /> },
  {
    title: 'Lag',
    class: 'number',
    cell: ({ lag, waiting = 0 }) => (
      <>
        {formatCount(lag)}
        {waiting > 0 && <div class="muted">{formatCount(waiting)} for the next file</div>}
      </>
    ),
  },
  {
    title: 'Written',
    class: 'number optional',
    cell: ({ written, filtered = 0, countsSinceMs }) => (
      <>
        {formatCount(written)}
        {filtered > 0 && <div class="muted">{formatCount(filtered)} filtered out</div>}
        {countsSinceMs !== undefined && (
          <div class="muted" title={formatTime(countsSinceMs)}>
            from {formatAge(countsSinceMs)}
          </div>
        )}
      </>
    ),
  },
  { title: 'Not delivered', class: 'number optional', cell: (sink) => <Undelivered {...sink} /> },
  { title: '', class: 'buttons', cell: (sink) => <Actions {...sink} /> },
];

function Actions({ name, kind, state, held = 0 }: SinkItem) {
  const url = path`sinks/${name}`;
  return (
    <>
      {held > 0 && <Release sink={name} />}
      {state === 'paused' ? (
        <Confirm
          label="Resume"
          title={`Resume ${name}`}
          kind="quiet"
          onConfirm={(commit) => commit('POST', `${url}:resume`)}
        >
          The sink continues with the records that have waited.
        </Confirm>
      ) : (
        <Confirm
          label="Pause"
          title={`Pause ${name}`}
          kind="quiet"
          onConfirm={(commit) => commit('POST', `${url}:pause`)}
        >
          The sink sends nothing until it is resumed, even after a restart. Its records wait in the log.
        </Confirm>
      )}
      {kind === 'parquet' && state !== 'paused' && <FlushSink sink={name} />}
      <Action label="Test" title={`Test ${name}`} kind="quiet">
        {(close) => <TestSink sink={name} close={close} />}
      </Action>
      <Action label="Reset" title={`Reset ${name}`} kind="quiet">
        {(close) => <ResetCursors url={url} close={close} />}
      </Action>
    </>
  );
}

/** The undelivered records that are listed as a problem, each kind with its remedies. */
function Remedies({
  name,
  givenUp = 0,
  undismissed: { lost, deadLetters } = { lost: 0, deadLetters: 0 },
}: SinkItem) {
  const url = path`sinks/${name}`;
  /** A count alone could select a later dead letter of another partition. The list would include given-up records. */
  async function selectDeadLetters() {
    const records = givenUp === 0 ? await listGivenUp(url) : [];
    const total = Math.max(deadLetters, records.length);
    const text = `Forget ${plural(total, 'dead letter')}? They stay in their topic, but can no longer be sent again.`;
    return { text, records, deadLetters: total - records.length };
  }
  const review = <Review sink={name} />;
  return (
    <>
      {givenUp > 0 && (
        <div class="wrap">
          <Badge tone="warning">{formatCount(givenUp)} given up</Badge>
          {review}
          <Dismiss url={url} label="Dismiss" kind="quiet" select={() => givenUpRecords(url)} />
        </div>
      )}
      {deadLetters > 0 && (
        <div class="wrap">
          <Badge tone="warning">{plural(deadLetters, 'dead letter')}</Badge>
          {givenUp === 0 && review}
          <Dismiss url={url} label="Dismiss" kind="quiet" select={selectDeadLetters} />
        </div>
      )}
      {lost > 0 && (
        <div class="wrap">
          <Badge tone="warning">{formatCount(lost, 'at-most')} lost</Badge>
          <Dismiss url={url} label="Dismiss" kind="quiet" select={() => lostRecords(lost)} />
        </div>
      )}
    </>
  );
}

/** One column for all of these counters leaves room for the sink's name and its errors. */
function Undelivered({ held = 0, deadLettered, skipped, lost, looped = 0 }: SinkItem) {
  const counts = Object.entries({ held, 'dead-lettered': deadLettered, skipped, lost, looped }).filter(
    ([, count]) => count > 0,
  );
  if (counts.length === 0) return 0;
  return counts.map(([label, count]) => (
    <div key={label}>
      {formatCount(count, label === 'lost' ? 'at-most' : 'exact')} {label}
    </div>
  ));
}

function State(sink: SinkItem) {
  const {
    sinceMs,
    files,
    error,
    lastError,
    lastRejection: rejection,
    givenUp,
    undismissed,
    unmatchedTopics = [],
  } = sink;
  const state = sinkState(sink);
  const isDropping = state === 'running' && (givenUp || undismissed?.lost || undismissed?.deadLetters);
  return (
    <>
      <span title={`Since ${formatTime(sinceMs)}`}>
        <Badge tone={isDropping ? 'warning' : TONES[state]}>{isDropping ? 'incomplete' : state}</Badge>
      </span>
      {unmatchedTopics.length > 0 && (
        <div class="wrap">
          No topic matches {unmatchedTopics.join(', ')}. Check the spelling, or create the topic.
        </div>
      )}
      {error !== null && <div class="wrap">{error}</div>}
      {files?.warning && <div class="wrap">{files.warning}</div>}
      {files?.lastAtMs && <div class="muted wrap">Last file: {formatTime(files.lastAtMs)}</div>}
      {files?.nextAtMs && <div class="muted wrap">Next file: {formatTime(files.nextAtMs)}</div>}
      {error === null && lastError && (
        <div class="muted wrap">
          {lastErrorLabel(sink)}, {formatTime(lastError.atMs)}: {lastError.message}
        </div>
      )}
      {rejection && (
        <div class="muted wrap">
          Last rejected, <RecordLink record={rejection} />: {rejection.reason}
        </div>
      )}
      <Remedies {...sink} />
    </>
  );
}

export function Sinks() {
  return (
    <>
      <PageHeader
        title="Sinks"
        note="Copies of topics to PostgreSQL, Kafka, HTTP endpoints and Parquet files."
      />
      <Card title="Configured sinks">
        <PagedTable
          url="sinks"
          columns={COLUMNS}
          keyOf={({ name }) => name}
          empty={
            <Empty title="No sinks are configured">Add a [[sink]] to the configuration and reload it.</Empty>
          }
        />
      </Card>
    </>
  );
}
