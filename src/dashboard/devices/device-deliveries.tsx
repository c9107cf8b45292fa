import type { Delivery } from '../../admin/devices/deliveries.ts';
import type { DeviceMessages } from '../../admin/devices/messages-route.ts';
import { path } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import { previewText } from '../format/payload-preview.ts';
import { recordLink } from '../records/query.ts';
import { Badge, Card } from '../ui/layout.tsx';
import { Empty, Loaded } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';
import { Time } from '../ui/time.tsx';

const POLL_MS = 5000;
const TONES = {
  queued: 'warning',
  sent: undefined,
  acknowledged: 'good',
  dropped: 'bad',
  unknown: undefined,
} as const;

const COLUMNS: Column<Delivery>[] = [
  {
    title: 'Topic',
    class: 'mono key',
    cell: (delivery) =>
      delivery.mqttTopic === null ? (
        '(record unavailable)'
      ) : (
        <a class="row-link" href={recordLink(delivery)}>
          {delivery.mqttTopic}
        </a>
      ),
  },
  { title: 'Payload', class: 'mono fill', cell: ({ payload }) => (payload ? previewText(payload) : '–') },
  {
    title: 'State',
    cell: ({ state, reason }) => (
      <Badge tone={TONES[state]}>{reason === null ? state : `${state}: ${reason}`}</Badge>
    ),
  },
  {
    title: 'Receipt ID',
    class: 'optional mono',
    cell: ({ receiptId }) => receiptId ?? '–',
  },
  {
    title: 'Time',
    class: 'optional muted',
    cell: ({ timestampMs }) => timestampMs !== null && <Time ms={timestampMs} />,
  },
];

export function DeviceDeliveries({ clientId }: { clientId: string }) {
  const messages = useApi<DeviceMessages>(
    path`mqtt/devices/${clientId}/messages?direction=to-device`,
    POLL_MS,
  );
  const empty = (
    <Empty title="Nothing was sent">
      No recent record that you may read matches the device's subscriptions.
    </Empty>
  );
  return (
    <Card
      title="Messages to the device"
      actions={
        messages.data && messages.data.deliveriesPartial !== false && <Badge tone="warning">Incomplete</Badge>
      }
    >
      <Loaded resource={messages}>
        {({ deliveries }) => <Table rows={deliveries} columns={COLUMNS} empty={empty} />}
      </Loaded>
    </Card>
  );
}
