import type { DeviceMessages as Messages } from '../../admin/devices/messages-route.ts';
import type { PublishedMessage } from '../../admin/devices/published.ts';
import { path } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import { formatBytes } from '../format/numbers.ts';
import { previewText } from '../format/payload-preview.ts';
import { HeldNotice } from '../records/held-notice.tsx';
import { recordLink } from '../records/query.ts';
import { link } from '../state/route.ts';
import { Card } from '../ui/layout.tsx';
import { Empty, Loaded } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';
import { Time } from '../ui/time.tsx';

/** Each poll scans the log. */
const POLL_MS = 10_000;

const COLUMNS: Column<PublishedMessage>[] = [
  {
    title: 'Topic',
    class: 'mono key',
    cell: (message) => (
      <a class="row-link" href={recordLink(message)}>
        {message.mqttTopic}
      </a>
    ),
  },
  { title: 'Payload', class: 'mono fill', cell: previewText },
  {
    title: 'Time',
    class: 'optional muted',
    cell: ({ timestampMs }) => <Time ms={timestampMs} precision="ms" />,
  },
  { title: 'Size', class: 'number optional', cell: ({ bytes }) => formatBytes(bytes) },
];

export function DeviceMessages({ clientId }: { clientId: string }) {
  const messages = useApi<Messages>(path`mqtt/devices/${clientId}/messages?direction=from-device`, POLL_MS);
  const topics = [...new Set(messages.data?.items.map(({ mqttTopic }) => mqttTopic))].sort();
  const empty = (
    <Empty title="No recent messages">None were found among the newest records that you may read.</Empty>
  );
  return (
    <Card
      title="Messages from the device"
      actions={
        topics.length > 0 && (
          <a class="button" href={link('plots', { filter: topics.join('\n') })}>
            Plot history
          </a>
        )
      }
    >
      <Loaded resource={messages}>
        {({ items }) => <Table rows={items} columns={COLUMNS} empty={empty} />}
      </Loaded>
      {messages.data?.isHeldBack && <HeldNotice />}
    </Card>
  );
}
