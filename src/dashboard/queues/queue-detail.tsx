import { useState } from 'preact/hooks';
import { path, send } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import { formatCount, formatTime, plural } from '../format/numbers.ts';
import { link, navigate } from '../state/route.ts';
import { Confirm } from '../ui/dialog.tsx';
import { Badge, Card, Facts, PageHeader, ProtocolBadge, Stat } from '../ui/layout.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { Empty, Loaded } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';

interface Progress {
  backlog: number;
  inFlight: number;
  oldestTimestampMs: number | null;
}

export interface QueueSummary extends Progress {
  name: string;
  filter: string | null;
  waiting: number;
  givenUp: number;
  lost?: number;
  kafkaMembers: number;
  mqttMembers: number;
  deadLetterTopic: string | null;
  counts: Record<
    'accepted' | 'released' | 'expired' | 'deadLettered' | 'discarded' | 'removed' | 'forgotten',
    number
  >;
  problem: string | null;
  warning: string | null;
}

interface Queue extends QueueSummary {
  members: { protocol: 'kafka' | 'mqtt'; clientId: string; host: string; inFlight: number }[];
  partitions: (Progress & { topic: string; partition: number; startOffset: number })[];
}

interface GivenUpRecord {
  topic: string;
  partition: number;
  offset: number;
  deliveryCount: number;
  cause: 'rejected' | 'exhausted';
}

interface Redriven {
  count: number;
  missing: number;
  isComplete: boolean;
}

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

const GIVEN_UP_COLUMNS: Column<GivenUpRecord>[] = [
  { title: 'Topic', class: 'fill', cell: ({ topic }) => topic },
  { title: 'Partition', class: 'number', cell: ({ partition }) => partition },
  {
    title: 'Offset',
    class: 'number',
    cell: ({ topic, partition, offset: at }) => (
      <a href={link('records', { topic, partition, seek: 'offset', at })}>{formatCount(at)}</a>
    ),
  },
  { title: 'Deliveries', class: 'number optional', cell: ({ deliveryCount }) => deliveryCount },
  { title: 'Cause', cell: ({ cause }) => cause },
];

export function QueueDetail({ name }: { name: string }) {
  const url = path`queues/${name}`;
  const resource = useApi<Queue>(url);
  const [redriven, setRedriven] = useState<Redriven>();
  const { deadLetterTopic, givenUp = 0, lost = 0 } = resource.data ?? {};
  return (
    <>
      <PageHeader title={name} note={<a href={link('queues')}>← All queues</a>}>
        <Confirm
          label="Delete queue"
          onConfirm={() => send('DELETE', url).then(() => navigate(link('queues')))}
        >
          Delete <b>{name}</b> with its progress, filter and settings? Its topics keep their records.
        </Confirm>
        {givenUp > 0 && (
          <Confirm label="Dismiss given-up records" onConfirm={() => send('DELETE', `${url}/given-up`)}>
            Forget {plural(givenUp, 'given-up record')}? They stay in their topics, but cannot be sent back.
          </Confirm>
        )}
        {givenUp === 0 && lost > 0 && (
          <Confirm label="Dismiss lost records" onConfirm={() => send('DELETE', `${url}/given-up`)}>
            Stop reporting the loss of {plural(lost, 'record')}?
          </Confirm>
        )}
        {(deadLetterTopic || givenUp > 0) && (
          <Confirm
            label={deadLetterTopic ? 'Send dead letters back' : 'Send given-up records back'}
            kind="primary"
            onConfirm={() => send<Redriven>('POST', `${url}/dead-letters:redrive`).then(setRedriven)}
          >
            Deliver {givenUp > 0 && plural(givenUp, 'given-up record')}
            {givenUp > 0 && deadLetterTopic && ' and '}
            {deadLetterTopic && (
              <>
                the records in <b>{deadLetterTopic}</b>
              </>
            )}{' '}
            to this queue's members again?
          </Confirm>
        )}
      </PageHeader>
      {redriven && (
        <p role="status">
          Sent {plural(redriven.count, 'record')} back.
          {redriven.missing > 0 && ` No longer in their topic: ${formatCount(redriven.missing)}.`}
          {!redriven.isComplete && ' More records remain.'}
        </p>
      )}
      {lost > 0 && <p>Lost to retention or a limit: {plural(lost, 'unfinished record')}.</p>}
      <Loaded resource={resource}>{(queue) => <QueueState {...queue} />}</Loaded>
    </>
  );
}

function QueueState(queue: Queue) {
  const { counts, deadLetterTopic: topic, problem, warning } = queue;
  return (
    <>
      {problem !== null && (
        <p role="alert">
          <Badge tone="bad">failing</Badge> {problem}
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
        <Stat label="Oldest record" value={formatTime(queue.oldestTimestampMs)} />
        <Stat
          label="Members"
          value={formatCount(queue.members.length)}
          note={`${queue.kafkaMembers} Kafka, ${queue.mqttMembers} MQTT`}
        />
      </div>
      {queue.givenUp > 0 && (
        <Card title={`Given-up records (${formatCount(queue.givenUp)})`}>
          <PagedTable
            url={path`queues/${queue.name}/given-up`}
            columns={GIVEN_UP_COLUMNS}
            empty={<Empty title="No records" />}
          />
        </Card>
      )}
      <Card title="Since the queue was loaded">
        <Facts
          rows={[
            ['Accepted', formatCount(counts.accepted)],
            ['Released', formatCount(counts.released)],
            ['Expired locks', formatCount(counts.expired)],
            ['Dead letters', formatCount(counts.deadLettered)],
            ['Discarded', formatCount(counts.discarded)],
            ['Given up and forgotten', formatCount(counts.forgotten)],
            ['Lost to retention', formatCount(counts.removed)],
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
