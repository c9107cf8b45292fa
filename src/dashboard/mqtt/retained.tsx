// The retained messages that match a topic filter.
import { useState } from 'preact/hooks';
import type { Page } from '../../admin/http/paging.ts';
import type { RetainedItem } from '../../admin/mqtt/retained.ts';
import { useApi } from '../api/hooks.ts';
import { checkTopicFilter } from '../format/mqtt-topics.ts';
import { formatBytes, formatTime } from '../format/numbers.ts';
import { previewValue } from '../format/payload.ts';
import { ValueViewer } from '../records/value-viewer.tsx';
import { linkWith, setParams, useParams, withQuery } from '../state/route.ts';
import { Confirm } from '../ui/confirm.tsx';
import { Input } from '../ui/controls.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Form } from '../ui/form.tsx';
import { Card } from '../ui/layout.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { Empty, Loaded } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';
import { Time } from '../ui/time.tsx';
import { CLEARING_NOTE } from './clear-retained.tsx';

const COLUMNS: Column<RetainedItem>[] = [
  {
    title: 'Topic',
    class: 'mono key',
    cell: ({ topic }) => <a href={linkWith({ retained: topic })}>{topic}</a>,
  },
  { title: 'Payload', class: 'mono fill', cell: (message) => previewValue(message) },
  { title: 'Retained', class: 'optional muted', cell: ({ timestampMs }) => <Time ms={timestampMs} /> },
  { title: 'Size', class: 'number optional', cell: ({ bytes }) => formatBytes(bytes) },
  {
    title: '',
    cell: ({ topic }) => (
      <Confirm
        label="Clear"
        title="Clear the retained message"
        kind="quiet"
        onConfirm={(commit) =>
          commit('DELETE', withQuery('mqtt/retained', { filter: topic }), undefined, { confirmed: 1 })
        }
      >
        This clears 1 retained message, that of <b>{topic}</b>. {CLEARING_NOTE}
      </Confirm>
    ),
  },
];

export function Retained() {
  const { filter } = useParams<'filter'>();
  return (
    <Card title="Retained messages">
      <FilterForm key={filter} filter={filter ?? ''} />
      <PagedTable
        url={withQuery('mqtt/retained', { filter })}
        columns={COLUMNS}
        keyOf={({ topic }) => topic}
        empty={<Empty title={filter ? 'No retained message matches this filter' : 'No retained messages'} />}
      />
    </Card>
  );
}

function FilterForm({ filter }: { filter: string }) {
  const [draft, setDraft] = useState(filter);
  return (
    <Form inline submit="List" onSubmit={() => setParams({ filter: draft })}>
      <Input
        label="Filter"
        check={checkTopicFilter}
        name="filter"
        placeholder="All, or status/+/#"
        value={draft}
        onChange={setDraft}
      />
    </Form>
  );
}

export function RetainedMessage({ topic }: { topic: string }) {
  const page = useApi<Page<RetainedItem>>(withQuery('mqtt/retained', { filter: topic, limit: 1 }), 0);
  return (
    <Dialog wide title={topic} onClose={() => setParams({ retained: '' })}>
      <Loaded resource={page}>
        {({ items: [message] }) =>
          message ? (
            <ValueViewer title={`Retained at ${formatTime(message.timestampMs)}`} value={message} />
          ) : (
            <Empty title="No retained message" />
          )
        }
      </Loaded>
    </Dialog>
  );
}
