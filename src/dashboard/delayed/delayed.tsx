import type { DelayedMessage, DelayedSummary } from '../../admin/delayed/routes.ts';
import { path } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import { formatBytes, formatCount, formatTime } from '../format/numbers.ts';
import { previewText } from '../format/payload-preview.ts';
import { ValueViewer } from '../records/value-viewer.tsx';
import { linkWith, setParams, useParams } from '../state/route.ts';
import { Confirm } from '../ui/confirm.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Badge, Card, Facts, PageHeader, PROTOCOL_NAMES } from '../ui/layout.tsx';
import { PagedTable, SearchBox } from '../ui/paged-table.tsx';
import { Empty, Loaded } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';
import { Time } from '../ui/time.tsx';

const COLUMNS: Column<DelayedMessage>[] = [
  {
    title: 'Topic',
    class: 'mono key',
    cell: ({ id, topic }) => <a href={linkWith({ message: id })}>{topic}</a>,
  },
  { title: 'Key', class: 'mono optional short', cell: ({ key }) => key && previewText(key) },
  { title: 'Payload', class: 'mono fill', cell: formatPayload },
  { title: 'Due', class: 'optional', cell: ({ dueMs }) => <Time ms={dueMs} /> },
  { title: 'User', class: 'optional short', cell: ({ user }) => user },
  {
    title: '',
    cell: (message) => (
      <Confirm
        label="Cancel delivery"
        kind="quiet"
        onConfirm={(commit) => commit('DELETE', path`delayed/messages/${message.id}`)}
      >
        This deletes 1 message to <b>{message.topic}</b>, due at {formatTime(message.dueMs)}, with the payload{' '}
        <code>{formatPayload(message)}</code>. It is never delivered.
      </Confirm>
    ),
  },
];

function formatPayload({ payload }: DelayedMessage): string {
  return payload === undefined ? '–' : previewText(payload);
}

function State() {
  const summary = useApi<DelayedSummary>('delayed').data;
  if (summary === undefined) return null;
  const { pending, bytes, delivered, cancelled, dropped, overdueReason } = summary;
  return (
    <>
      <p class="muted">
        {formatCount(pending)} pending ({formatBytes(bytes)}). Since the node started:{' '}
        {formatCount(delivered)} delivered, {formatCount(cancelled)} cancelled, {formatCount(dropped)}{' '}
        dropped.
      </p>
      {overdueReason !== null && (
        <p class="wrap">
          <Badge tone="bad">overdue</Badge> {overdueReason}
        </p>
      )}
    </>
  );
}

function Message({ id }: { id: string }) {
  const resource = useApi<DelayedMessage>(path`delayed/messages/${id}`, 0);
  return (
    <Dialog wide title="Delayed message" onClose={() => setParams({ message: '' })}>
      <Loaded resource={resource}>
        {({ topic, protocol, dueMs, acceptedAtMs, user, clientId, key, payload }) => (
          <>
            <Facts
              rows={[
                [`${PROTOCOL_NAMES[protocol]} topic`, topic],
                ['Due', formatTime(dueMs)],
                ['Accepted', formatTime(acceptedAtMs)],
                ['Size', formatBytes(payload?.bytes ?? 0)],
                ['User', user],
                ['Client ID', clientId ?? undefined],
              ]}
            />
            {key && <ValueViewer title="Key" value={key} />}
            <ValueViewer title="Payload" value={payload ?? { value: null, valueEncoding: null }} />
          </>
        )}
      </Loaded>
    </Dialog>
  );
}

export function Delayed() {
  const { message } = useParams<'message'>();
  return (
    <>
      <PageHeader title="Delayed" note="Messages that are appended to their topic when they are due.">
        <SearchBox placeholder="Search topics" />
      </PageHeader>
      <State />
      {message && <Message id={message} />}
      <Card title="Pending messages">
        <PagedTable
          url="delayed/messages?payloads=true&keys=true"
          columns={COLUMNS}
          keyOf={({ id }) => id}
          empty={
            <Empty title="No messages are pending">
              Publish to $delayed/60/a/b to reach a/b in a minute.
            </Empty>
          }
        />
      </Card>
    </>
  );
}
