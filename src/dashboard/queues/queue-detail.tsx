import { upperBound } from '../../admin/bounds.ts';
import type {
  QueueDetail as Queue,
  QueueDeadLetter,
  QueueGivenUp,
  QueueItem,
} from '../../admin/queues/schemas.ts';
import type { Commit } from '../api/changes.ts';
import { get, path } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import type { Position } from '../api/types.ts';
import { formatAge, formatCount, formatTime, plural } from '../format/numbers.ts';
import { link, navigate } from '../state/route.ts';
import { Confirm } from '../ui/confirm.tsx';
import { Badge, Card, Facts, PageHeader, ProtocolBadge, Stat } from '../ui/layout.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { Empty, Loaded } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';
import { SendBack, SendOneBack } from './send-back.tsx';
import { Dismiss, DismissRecord, givenUpRecords, lostRecords, nameOf, RecordLink } from './undelivered.tsx';

type FailedRecord = NonNullable<Queue['failedRecords']>[number];

const MEMBER_COLUMNS: Column<Queue['members'][number]>[] = [
  { title: 'Client ID', class: 'fill', cell: ({ clientId }) => clientId },
  { title: 'Protocol', cell: ({ protocol }) => <ProtocolBadge protocol={protocol} /> },
  { title: 'Address', class: 'optional', cell: ({ host }) => host },
  { title: 'In flight', class: 'number', cell: ({ inFlight }) => formatCount(inFlight) },
];

const PARTITION_COLUMNS: Column<Queue['partitions'][number]>[] = [
  { title: 'Topic', class: 'fill', cell: ({ topic }) => <a href={link('topics', { topic })}>{topic}</a> },
  { title: 'Partition', class: 'number', cell: ({ partition }) => partition },
  {
    title: 'Start offset',
    class: 'number optional',
    cell: ({ topic, partition, startOffset: at }) => (
      <a href={link('records', { topic, partition, seek: 'offset', at })}>{formatCount(at)}</a>
    ),
  },
  { title: 'Backlog', class: 'number', cell: ({ backlog }) => formatCount(backlog) },
  { title: 'In flight', class: 'number', cell: ({ inFlight }) => formatCount(inFlight) },
];

const FAILED_STATES = {
  waiting: 'Waits for a retry',
  'in-flight': 'Being retried',
  'dead-letter-pending': 'Waits for its dead letter',
  'dead-lettered': 'Dead-lettered',
};

const RECORD_COLUMN: Column<Position> = {
  title: 'Record',
  class: 'fill',
  cell: (record) => <RecordLink record={record} />,
};

const ATTEMPTS_COLUMN: Column<QueueDeadLetter> = {
  title: 'Failed attempts',
  class: 'number',
  cell: ({ attempts }) => attempts,
};

const FAILED_COLUMNS: Column<FailedRecord>[] = [
  RECORD_COLUMN,
  ATTEMPTS_COLUMN,
  { title: 'State', cell: ({ state }) => FAILED_STATES[state] },
];

const deadLetterColumns = (queue: string): Column<QueueDeadLetter>[] => [
  RECORD_COLUMN,
  ATTEMPTS_COLUMN,
  { title: '', class: 'actions', cell: (record) => <SendOneBack queue={queue} record={record} /> },
];

const givenUpColumns = (queue: string): Column<QueueGivenUp>[] => [
  RECORD_COLUMN,
  { title: 'Deliveries', class: 'number optional', cell: ({ deliveryCount }) => deliveryCount },
  { title: 'Cause', cell: ({ cause }) => cause },
  {
    title: '',
    class: 'actions',
    cell: (record) => (
      <>
        <SendOneBack queue={queue} record={record} />
        <DismissRecord url={path`queues/${queue}`} record={record} />
      </>
    ),
  },
];

/** Names the worst condition of a queue, if it has one. */
export function QueueBadge({ problem, deadLetters = 0, givenUp, lost = 0, waiting }: QueueItem) {
  if (problem !== null) return <Badge tone="bad">failing</Badge>;
  if (deadLetters > 0) return <Badge tone="warning">{plural(deadLetters, 'dead letter')}</Badge>;
  if (givenUp > 0) return <Badge tone="warning">{formatCount(givenUp)} given up</Badge>;
  if (lost > 0) return <Badge tone="warning">{formatCount(lost, 'at-most')} lost</Badge>;
  return waiting > 0 ? <Badge tone="warning">retrying</Badge> : null;
}

export function QueueDetail({ name }: { name: string }) {
  const url = path`queues/${name}`;
  const resource = useApi<Queue>(url);
  const { deadLetterTopic, deadLetters = 0, deadLetterRange, givenUp = 0, lost = 0 } = resource.data ?? {};
  return (
    <>
      <PageHeader title={name} note={<a href={link('queues')}>← All queues</a>}>
        {resource.data && <DeleteQueue name={name} />}
        {givenUp > 0 && (
          <Dismiss url={url} label="Dismiss given-up records" select={() => givenUpRecords(url)} />
        )}
        {lost > 0 && <Dismiss url={url} label="Dismiss lost records" select={() => lostRecords(lost)} />}
        {deadLetters > 0 && (
          <Dismiss
            url={url}
            label="Dismiss dead letters"
            select={() => ({
              text: `Forget ${plural(deadLetters, 'dead letter')}? They stay in ${deadLetterTopic}, but cannot be sent back.`,
              deadLetters: deadLetterRange,
            })}
          />
        )}
        {(deadLetterTopic || givenUp > 0) && <SendBack queue={resource.data!} />}
      </PageHeader>
      {lost > 0 && <p>Lost to retention or a limit: {plural(lost, 'unfinished record', 'at-most')}.</p>}
      <Loaded resource={resource}>{(queue) => <QueueState {...queue} />}</Loaded>
    </>
  );
}

function DeleteQueue({ name }: { name: string }) {
  async function run(commit: Commit, { backlog, givenUp, deadLetters }: Queue) {
    await commit('DELETE', path`queues/${name}`, undefined, { confirmed: backlog + givenUp + deadLetters });
    navigate(link('queues'));
  }
  return (
    <Confirm
      label="Delete queue"
      growing="records"
      preview={() => get<Queue>(path`queues/${name}`)}
      onConfirm={run}
    >
      {({ backlog, givenUp, deadLetters }: Queue) => (
        <p>
          Delete <b>{name}</b> with its progress, filter and settings? This forgets its backlog of{' '}
          <b>{plural(backlog, 'record', upperBound(backlog))}</b>, {plural(givenUp, 'given-up record')} and{' '}
          {plural(deadLetters, 'dead letter')}. Its topics keep their records.
        </p>
      )}
    </Confirm>
  );
}

function QueueState(queue: Queue) {
  const {
    counts,
    deadLetterTopic: topic,
    problem,
    warning,
    deadLetters = 0,
    failedRecords = [],
    countsSinceMs,
    oldestTimestampMs,
  } = queue;
  const unfinished = failedRecords.filter(({ state }) => state !== 'dead-lettered');
  return (
    <>
      {problem !== null && (
        <p role="alert">
          <Badge tone="bad">failing</Badge> {problem}
        </p>
      )}
      {deadLetters > 0 && topic !== null && (
        <p role="note">
          <Badge tone="warning">{plural(deadLetters, 'dead letter')}</Badge> The workers failed on these jobs.
          Their dead letters wait in <a href={link('records', { topic })}>{topic}</a>.
        </p>
      )}
      {warning !== null && (
        <p role="note">
          <Badge tone="warning">check the filter</Badge> {warning}
        </p>
      )}
      <div class="stats">
        <Stat
          label="Backlog"
          value={formatCount(queue.backlog)}
          note={queue.waiting > 0 ? `${formatCount(queue.waiting)} waiting for a retry` : ''}
        />
        <Stat label="In flight" value={formatCount(queue.inFlight)} />
        <Stat
          label="Oldest record"
          value={oldestTimestampMs === null ? '–' : formatAge(oldestTimestampMs)}
          note={oldestTimestampMs === null ? '' : formatTime(oldestTimestampMs)}
        />
        <Stat
          label="Members"
          value={formatCount(queue.members.length)}
          note={`${queue.kafkaMembers} Kafka, ${queue.mqttMembers} MQTT`}
        />
      </div>
      {unfinished.length > 0 && (
        <Card title="Failed records" actions={<span class="muted">Up to 20, with the most attempts</span>}>
          <Table rows={unfinished} columns={FAILED_COLUMNS} keyOf={nameOf} empty={null} />
        </Card>
      )}
      {deadLetters > 0 && (
        <Card title={`Dead letters (${formatCount(deadLetters)})`}>
          <PagedTable
            url={path`queues/${queue.name}/dead-letters`}
            columns={deadLetterColumns(queue.name)}
            keyOf={nameOf}
            empty={<Empty title="Their records are no longer in their topics" />}
          />
        </Card>
      )}
      {queue.givenUp > 0 && (
        <Card title={`Given-up records (${formatCount(queue.givenUp)})`}>
          <PagedTable
            url={path`queues/${queue.name}/given-up`}
            columns={givenUpColumns(queue.name)}
            keyOf={nameOf}
            empty={<Empty title="No records" />}
          />
        </Card>
      )}
      <Card
        title={`Since ${countsSinceMs === undefined ? 'the queue was loaded' : formatTime(countsSinceMs)}`}
      >
        <Facts
          rows={[
            ['Accepted', formatCount(counts.accepted)],
            ['Released', formatCount(counts.released)],
            ['Expired locks', formatCount(counts.expired)],
            ['Dead letters', formatCount(counts.deadLettered)],
            ['Discarded', formatCount(counts.discarded)],
            ['Given up and forgotten', formatCount(counts.forgotten)],
            ['Lost to retention', formatCount(counts.removed, upperBound(counts.removed))],
            ['Dead-letter topic', topic === null ? 'None' : <a href={link('records', { topic })}>{topic}</a>],
            ['MQTT filter', queue.filter ?? undefined],
          ]}
        />
      </Card>
      <Card title="Workers">
        <Table rows={queue.members} columns={MEMBER_COLUMNS} empty={<Empty title="No members" />} />
      </Card>
      <Card title="Partitions">
        <Table
          rows={queue.partitions}
          columns={PARTITION_COLUMNS}
          empty={<Empty title="No partitions yet" />}
        />
      </Card>
    </>
  );
}
