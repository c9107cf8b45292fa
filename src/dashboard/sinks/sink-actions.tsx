import { useState } from 'preact/hooks';
import type { SinkFlush, SinkTest, TriedRecord } from '../../admin/sinks/routes.ts';
import { path, query } from '../api/client.ts';
import { plural } from '../format/numbers.ts';
import { nameOf } from '../queues/undelivered.tsx';
import { withQuery } from '../state/route.ts';
import { Confirm } from '../ui/confirm.tsx';
import { Form } from '../ui/form.tsx';
import { type Column, Table } from '../ui/table.tsx';

interface Props {
  sink: string;
  close(): void;
}

type Row = TriedRecord['rows'][number];

export function FlushSink({ sink }: Pick<Props, 'sink'>) {
  return (
    <Confirm<undefined, SinkFlush>
      label="Flush"
      title={`Flush ${sink}`}
      kind="quiet"
      onConfirm={async (commit) => {
        let result = await commit<SinkFlush>('POST', path`sinks/${sink}:flush`);
        while (!result.isStored)
          result = await commit<SinkFlush>('POST', withQuery(path`sinks/${sink}:flush`, { wait: 'again' }));
        return result;
      }}
      report={({ rejected }) =>
        rejected === 0
          ? 'The records that were waiting are stored.'
          : `The sink rejected ${plural(rejected, 'record')}, and stored the others.`
      }
    >
      The sink writes the waiting records to files now.
    </Confirm>
  );
}

export function TestSink({ sink, close }: Props) {
  const [result, setResult] = useState<SinkTest>();
  async function test() {
    setResult(undefined);
    const received = await query<SinkTest>('POST', path`sinks/${sink}:test`);
    setResult(received);
    if (!received.ok) throw new Error(received.message);
  }
  return (
    <Form submit="Run test" onSubmit={test} onCancel={close}>
      <p class="muted">
        Connects to the target. In PostgreSQL, it writes the newest records and rolls them back.
      </p>
      {result?.ok && <p role="status">{result.message}</p>}
      <TriedRecords records={result?.records ?? []} />
    </Form>
  );
}

function TriedRecords({ records }: { records: TriedRecord[] }) {
  const rows = records.flatMap((record) => record.rows.map((row) => ({ record, row })));
  const columns: Column<(typeof rows)[number]>[] = [
    { title: 'Record', cell: ({ record }) => nameOf(record) },
    ...Object.keys(rows[0]?.row ?? {}).map((title) => ({
      title,
      cell: ({ row }: { row: Row }) => row[title] ?? <span class="muted">NULL</span>,
    })),
  ];
  return (
    <>
      <Table rows={rows} columns={columns} />
      {records.map(
        (record) =>
          record.error !== null && (
            <p key={nameOf(record)}>
              Rejected {nameOf(record)}: {record.error}
            </p>
          ),
      )}
    </>
  );
}
