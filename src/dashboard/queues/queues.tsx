import type { QueueItem } from '../../admin/queues/schemas.ts';
import { formatCount } from '../format/numbers.ts';
import { link, useParams } from '../state/route.ts';
import { Card, PageHeader } from '../ui/layout.tsx';
import { PagedTable, SearchBox } from '../ui/paged-table.tsx';
import { Empty } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';
import { Time } from '../ui/time.tsx';
import { QueueBadge, QueueDetail } from './queue-detail.tsx';

const COLUMNS: Column<QueueItem>[] = [
  {
    title: 'Queue',
    class: 'fill',
    cell: (queue) => (
      <>
        <a href={link('queues', { queue: queue.name })}>{queue.name}</a> <QueueBadge {...queue} />
      </>
    ),
  },
  { title: 'Backlog', class: 'number', cell: ({ backlog }) => formatCount(backlog) },
  { title: 'In flight', class: 'number', cell: ({ inFlight }) => formatCount(inFlight) },
  { title: 'Given up', class: 'number optional', cell: ({ givenUp }) => formatCount(givenUp) },
  {
    title: 'Oldest record',
    class: 'optional',
    cell: ({ oldestTimestampMs }) => <Time ms={oldestTimestampMs} />,
  },
  { title: 'Kafka members', class: 'number optional', cell: ({ kafkaMembers }) => formatCount(kafkaMembers) },
  { title: 'MQTT members', class: 'number optional', cell: ({ mqttMembers }) => formatCount(mqttMembers) },
];

export function Queues() {
  const { queue } = useParams<'queue'>();
  if (queue !== undefined) return <QueueDetail key={queue} name={queue} />;
  return (
    <>
      <PageHeader
        title="Queues"
        note="Work queues that Kafka share consumers and MQTT workers take records from."
      />
      <Card title="All queues" actions={<SearchBox />}>
        <PagedTable
          url="queues"
          columns={COLUMNS}
          keyOf={({ name }) => name}
          empty={
            <Empty title="No queues">
              Start a Kafka share consumer, or subscribe to <code>$queue/name/filter</code> at QoS 1.
            </Empty>
          }
        />
      </Card>
    </>
  );
}
