import { formatCount, formatTime } from '../format/numbers.ts';
import { Action } from '../ui/dialog.tsx';
import { Badge, Card, PageHeader } from '../ui/layout.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { Empty } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';
import { ResetSink, TestSink } from './sink-actions.tsx';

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
  lastError: { message: string; atMs: number } | null;
  lastRejection: { topic: string; partition: number; offset: number; reason: string } | null;
}

const COLUMNS: Column<Sink>[] = [
  {
    title: 'Sink',
    cell: ({ name, topics, url }) => (
      <>
        {name}
        <div class="muted wrap">
          {topics.join(', ')} → {url}
        </div>
      </>
    ),
  },
  { title: 'State', class: 'fill', cell: (sink) => <State {...sink} /> },
  { title: 'Lag', class: 'number', cell: (sink) => formatCount(sink.lag) },
  { title: 'Written', class: 'number optional', cell: (sink) => formatCount(sink.written) },
  { title: 'Dead letters', class: 'number optional', cell: (sink) => formatCount(sink.deadLettered) },
  { title: 'Skipped', class: 'number optional', cell: (sink) => formatCount(sink.skipped) },
  { title: 'Lost', class: 'number optional', cell: (sink) => formatCount(sink.lost) },
  {
    title: '',
    cell: ({ name }) => (
      <>
        <Action label="Test" title={`Test ${name}`} kind="quiet">
          {(close) => <TestSink sink={name} close={close} />}
        </Action>
        <Action label="Reset" title={`Reset ${name}`} kind="quiet">
          {(close) => <ResetSink sink={name} close={close} />}
        </Action>
      </>
    ),
  },
];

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
