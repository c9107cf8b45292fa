import type { ComponentChildren } from 'preact';
import type { LogRecord } from '../api/types.ts';
import { formatBytes, formatTime } from '../format/numbers.ts';
import { parseView, previewValue, VIEWS } from '../format/payload.ts';
import { linkWith, setParams, useParams } from '../state/route.ts';
import { Checkbox, Segmented } from '../ui/controls.tsx';
import { Form } from '../ui/form.tsx';
import { Badge, Card, ProtocolBadge } from '../ui/layout.tsx';
import { Table } from '../ui/table.tsx';
import { downloadRecords } from './download.ts';
import { recordId } from './query.ts';
import { RecordPlot } from './record-plot.tsx';

/** @param children the status of the search or tail */
export function RecordList({
  records,
  empty,
  children,
}: {
  records: readonly LogRecord[];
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
          {records.length > 0 && (
            <Form inline kind="quiet" submit="Download NDJSON" onSubmit={() => downloadRecords(records)} />
          )}
        </div>
      </header>
      {params.plot && <RecordPlot records={records} view={view} />}
      <Table
        rows={records}
        empty={empty}
        columns={[
          {
            title: 'Position',
            class: 'mono',
            cell: (record) => (
              <a class="row-link" href={linkWith({ record: recordId(record) })}>
                {recordId(record)}
              </a>
            ),
          },
          {
            title: 'Time',
            class: 'optional muted',
            cell: ({ timestampMs }) => formatTime(timestampMs, 'ms'),
          },
          {
            title: 'Form',
            class: 'optional',
            cell: ({ mqtt }) => <ProtocolBadge protocol={mqtt ? 'mqtt' : 'kafka'} />,
          },
          {
            title: 'Key',
            class: 'mono key',
            cell: ({ key, keyEncoding }) =>
              key === null ? (
                <i class="muted">null</i>
              ) : (
                previewValue({ value: key, valueEncoding: keyEncoding })
              ),
          },
          {
            title: 'Value',
            class: 'mono fill',
            cell: (record) =>
              record.value === null ? (
                <i class="muted">null</i>
              ) : (
                <>
                  {record.valueBytes && <Badge>{formatBytes(record.valueBytes)}</Badge>}{' '}
                  {previewValue(record, view)}
                </>
              ),
          },
        ]}
      />
    </Card>
  );
}
