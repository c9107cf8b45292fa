// The records that a sink's target has rejected. An action covers those that its dialog shows, and no later ones.
import { useState } from 'preact/hooks';
import type { SinkGivenUp, SinkRedriven } from '../../admin/sinks/given-up-routes.ts';
import type { SinkRelease } from '../../admin/sinks/routes.ts';
import type { Commit } from '../api/changes.ts';
import { path, query } from '../api/client.ts';
import { formatCount, plural } from '../format/numbers.ts';
import { inRequests, listGivenUp, nameOf, RecordLink } from '../queues/undelivered.tsx';
import { Confirm, ConfirmForm } from '../ui/confirm.tsx';
import { Checkbox } from '../ui/controls.tsx';
import { Action } from '../ui/dialog.tsx';
import { Empty } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';

const HOLD_COLUMNS: Column<SinkRelease['partitions'][number]>[] = [
  { title: 'First record', class: 'fill wrap', cell: (record) => <RecordLink record={record} /> },
  { title: 'Held', class: 'number', cell: ({ records }) => formatCount(records) },
];

export function Release({ sink }: { sink: string }) {
  return (
    <Confirm
      label="Release"
      title={`Release ${sink}`}
      kind="quiet"
      preview={() => query<SinkRelease>('POST', path`sinks/${sink}:release`, { dryRun: true })}
      onConfirm={(commit, { partitions }) =>
        partitions.length > 0 && commit('POST', path`sinks/${sink}:release`, { partitions })
      }
    >
      {({ partitions }: SinkRelease) => (
        <>
          <p>
            Try{' '}
            {plural(
              partitions.reduce((sum, { records }) => sum + records, 0),
              'held record',
            )}{' '}
            once more? Those that the target rejects again go to the dead-letter topic, or are given up if the
            sink has none.
          </p>
          <Table rows={partitions} columns={HOLD_COLUMNS} />
        </>
      )}
    </Confirm>
  );
}

export function Review({ sink }: { sink: string }) {
  return (
    <Action label="Review" title={`Rejected records of ${sink}`} kind="quiet">
      {(close) => <ReviewForm sink={sink} close={close} />}
    </Action>
  );
}

function ReviewForm({ sink, close }: { sink: string; close(): void }) {
  const [omitted, setOmitted] = useState<ReadonlySet<SinkGivenUp>>(new Set());
  async function redrive(commit: Commit, shown: SinkGivenUp[]): Promise<SinkRedriven> {
    const total = { count: 0, rejected: 0, waiting: 0 };
    for (const records of inRequests(shown.filter((record) => !omitted.has(record)))) {
      const result = await commit<SinkRedriven>('POST', path`sinks/${sink}/given-up:redrive`, { records });
      for (const name of ['count', 'rejected', 'waiting'] as const) total[name] += result[name];
    }
    return total;
  }
  const select = (record: SinkGivenUp, isSelected: boolean) =>
    setOmitted(new Set(isSelected ? [...omitted].filter((other) => other !== record) : [...omitted, record]));
  const columns: Column<SinkGivenUp>[] = [
    {
      title: 'Send',
      cell: (record) => (
        <input
          type="checkbox"
          aria-label={`Send ${nameOf(record)}`}
          checked={!omitted.has(record)}
          onChange={(event) => select(record, event.currentTarget.checked)}
        />
      ),
    },
    { title: 'Record', class: 'fill wrap', cell: (record) => <RecordLink record={record} /> },
    { title: 'Reason', class: 'wrap', cell: ({ reason }) => reason },
  ];
  return (
    <ConfirmForm
      submit="Send again"
      preview={() => listGivenUp<SinkGivenUp>(path`sinks/${sink}`)}
      onConfirm={redrive}
      report={report}
      close={close}
    >
      {(records: SinkGivenUp[]) => (
        <>
          <Checkbox
            label={`Send ${formatCount(records.length - omitted.size)} of ${plural(records.length, 'record')} again`}
            value={omitted.size === 0}
            onChange={(all) => setOmitted(new Set(all ? [] : records))}
          />
          <Table rows={records} columns={columns} empty={<Empty title="No records can be sent again" />} />
        </>
      )}
    </ConfirmForm>
  );
}

function report({ count, rejected, waiting }: SinkRedriven) {
  return (
    <p>
      Delivered {formatCount(count - rejected - waiting)} of {plural(count, 'record')}.
      {rejected > 0 && ` Rejected again: ${formatCount(rejected)}.`}
      {waiting > 0 &&
        ` Still queued: ${formatCount(waiting)}. The sink lists them again if they are rejected.`}
    </p>
  );
}
