import { path, send } from '../api/client.ts';
import { ResetCursors } from '../consumers/reset-offsets.tsx';
import { formatCount, formatTime } from '../format/numbers.ts';
import { Action, Confirm } from '../ui/dialog.tsx';
import { Badge, Card, PageHeader } from '../ui/layout.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { Empty } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';
import { GivenUpRecords, TestSink } from './sink-actions.tsx';

const TONES = { waiting: 'bad', starting: undefined, running: 'good', retrying: 'bad' } as const;

interface Sink {
  name: string;
  url: string;
  topics: string[];
  state: keyof typeof TONES;
  sinceMs: number;
  error: string | null;
  lag: number | null;
  written: number;
  deadLettered: number;
  skipped: number;
  lost: number;
  looped?: number;
  held?: number;
  givenUp?: number;
  lastError: { message: string; atMs: number } | null;
  lastRejection: { topic: string; partition: number; offset: number; reason: string } | null;
}

const COLUMNS: Column<Sink>[] = [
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
  { title: 'Lag', class: 'number', cell: (sink) => formatCount(sink.lag) },
  { title: 'Written', class: 'number optional', cell: (sink) => formatCount(sink.written) },
  { title: 'Not delivered', class: 'number optional', cell: (sink) => <Undelivered {...sink} /> },
  {
    title: '',
    cell: ({ name, held = 0, givenUp = 0, lost }) => (
      <>
        {held > 0 && (
          <Confirm
            label="Release"
            title={`Release ${name}`}
            kind="quiet"
            onConfirm={() => send('POST', path`sinks/${name}:release`, {})}
          >
            The held records are tried once more. If the target rejects them again, they go to the dead-letter
            topic, or are remembered if the sink has none.
          </Confirm>
        )}
        {givenUp > 0 && (
          <Action label="Given up" title={`Given-up records of ${name}`} kind="quiet">
            {(close) => <GivenUpRecords sink={name} close={close} />}
          </Action>
        )}
        {givenUp + lost > 0 && (
          <Confirm
            label="Dismiss"
            title={`Dismiss the records of ${name}`}
            kind="quiet"
            onConfirm={() => send('DELETE', path`sinks/${name}/given-up`)}
          >
            Forget the given-up and lost records? They cannot be sent again afterwards.
          </Confirm>
        )}
        <Action label="Test" title={`Test ${name}`} kind="quiet">
          {(close) => <TestSink sink={name} close={close} />}
        </Action>
        <Action label="Reset" title={`Reset ${name}`} kind="quiet">
          {(close) => <ResetCursors url={path`sinks/${name}:reset`} close={close} />}
        </Action>
      </>
    ),
  },
];

/** One column for all of these counters leaves room for the sink's name and its errors. */
function Undelivered({ held = 0, deadLettered, skipped, lost, looped = 0 }: Sink) {
  const counts = Object.entries({ held, 'dead-lettered': deadLettered, skipped, lost, looped }).filter(
    ([, count]) => count > 0,
  );
  if (counts.length === 0) return 0;
  return counts.map(([label, count]) => (
    <div key={label}>
      {formatCount(count)} {label}
    </div>
  ));
}

function State({ state, sinceMs, error, lastError, lastRejection: rejection }: Sink) {
  return (
    <>
      <span title={`Since ${formatTime(sinceMs)}`}>
        <Badge tone={TONES[state]}>{state}</Badge>
      </span>
      {error !== null && <div class="wrap">{error}</div>}
      {error === null && lastError && (
        <div class="muted wrap">
          Last error, {formatTime(lastError.atMs)}: {lastError.message}
        </div>
      )}
      {rejection && (
        <div class="muted wrap">
          Last rejected, {rejection.topic}/{rejection.partition} offset {rejection.offset}: {rejection.reason}
        </div>
      )}
    </>
  );
}

export function Sinks() {
  return (
    <>
      <PageHeader title="Sinks" note="Copies of topics to PostgreSQL, Kafka and HTTP endpoints." />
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
