import type { ComponentChildren } from 'preact';
import { useMemo } from 'preact/hooks';
import type { LogRecord } from '../api/types.ts';
import { formatBytes, shorten } from '../format/numbers.ts';
import { parseView, previewOf, VIEWS, type View } from '../format/payload.ts';
import { linkWith, setParams, useParams } from '../state/route.ts';
import { Checkbox, Segmented } from '../ui/controls.tsx';
import { Badge, Card, ProtocolBadge } from '../ui/layout.tsx';
import { Table } from '../ui/table.tsx';
import { Time } from '../ui/time.tsx';
import { Downloads } from './downloads.tsx';
import { keyText } from './measurements.ts';
import { type RecordQuery, recordId } from './query.ts';
import { RecordPlot } from './record-plot.tsx';

const KEY_CHARACTERS = 160;

/**
 * @param range the cursor of the whole search, if the list can have further pages
 * @param children the status of the search or tail
 */
export function RecordList({
  query,
  records,
  range,
  topicId,
  empty,
  children,
}: {
  query: RecordQuery;
  records: readonly LogRecord[];
  range?: string | undefined;
  topicId: string | undefined;
  empty: ComponentChildren;
  children: ComponentChildren;
}) {
  const params = useParams<'view' | 'plot'>();
  const view = parseView(params.view);
  return (
    <Card>
      <header>
        <div class="row">{children}</div>
        <div class="row">
          <Checkbox
            label="Plot"
            value={Boolean(params.plot)}
            onChange={(isOn) => setParams({ plot: isOn ? 1 : '' })}
          />
          <Segmented
            label="View"
            options={VIEWS}
            value={view}
            onChange={(value) => setParams({ view: value })}
          />
        </div>
      </header>
      <Downloads query={query} listed={records} range={range} topicId={topicId} />
      {params.plot && <RecordPlot records={records} view={view} />}
      <Table<LogRecord>
        rows={records}
        keyOf={recordId}
        empty={empty}
        columns={[
          {
            title: 'Position',
            class: 'mono',
            cell: (record) => (
              <a class="row-link" href={linkWith({ record: recordId(record), topicId })}>
                {recordId(record)}
              </a>
            ),
          },
          {
            title: 'Time',
            class: 'optional muted',
            cell: ({ timestampMs }) => <Time ms={timestampMs} precision="ms" />,
          },
          {
            title: 'Form',
            class: 'optional',
            cell: ({ mqtt }) => <ProtocolBadge protocol={mqtt ? 'mqtt' : 'kafka'} />,
          },
          {
            title: 'Key',
            class: 'mono key',
            cell: (record) => {
              const key = keyText(record);
              return key === null ? <i class="muted">null</i> : <span>{shorten(key, KEY_CHARACTERS)}</span>;
            },
          },
          { title: 'Value', class: 'mono fill', cell: (record) => <ValueCell record={record} view={view} /> },
        ]}
      />
    </Card>
  );
}

function ValueCell({ record, view }: { record: LogRecord; view: View }) {
  const { line, formats } = useMemo(() => previewOf(record, view), [record, view]);
  if (record.value === null) return <i class="muted">null</i>;
  const labels = record.valueBytes ? [formatBytes(record.valueBytes), ...formats] : formats;
  return (
    <>
      {record.decodedValue?.error && (
        <>
          <Badge tone="warning">Not decoded</Badge>{' '}
        </>
      )}
      {labels.length > 0 && <Badge>{labels.join(' · ')}</Badge>} {line}
    </>
  );
}
