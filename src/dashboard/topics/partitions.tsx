import { useState } from 'preact/hooks';
import { path, send } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import type { Topic } from '../api/types.ts';
import { formatBytes, formatCount } from '../format/numbers.ts';
import { link, setParams, useParams, withQuery } from '../state/route.ts';
import { Input } from '../ui/controls.tsx';
import { Action } from '../ui/dialog.tsx';
import { Form } from '../ui/form.tsx';
import { Card } from '../ui/layout.tsx';
import { Loaded } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';

interface Offsets {
  partition: number;
  logStart: number;
  lastStable: number;
  highWatermark: number;
  bytes: number;
  uncompressedBytes?: number;
  segments: number;
  at: [{ offset: number; reason: 'found' | 'end' }];
}

export function Partitions({ topic, isEditable }: { topic: Topic; isEditable: boolean }) {
  const { time } = useParams<'time'>();
  const [draft, setDraft] = useState(time ?? '');
  const offsets = useApi<{ partitions: Offsets[] }>(
    withQuery(path`topics/${topic.topic}/offsets`, { at: time }),
  );
  return (
    <Card
      title="Partitions"
      actions={
        isEditable && (
          <Action label="Add partitions">{(close) => <AddPartitions {...topic} close={close} />}</Action>
        )
      }
    >
      <Form inline submit="Look up" onSubmit={() => setParams({ time: draft })}>
        <Input
          label="Offset by time"
          placeholder="-1h or 2026-09-01T12:00:00Z"
          value={draft}
          onChange={setDraft}
        />
      </Form>
      <Loaded resource={offsets}>
        {({ partitions }) => <Table rows={partitions} columns={columns(topic.topic, time)} />}
      </Loaded>
    </Card>
  );
}

function columns(topic: string, time: string | undefined): Column<Offsets>[] {
  const atTime: Column<Offsets> = {
    title: `At ${time}`,
    class: 'number',
    cell: ({ partition, at: [{ offset, reason }] }) =>
      reason === 'end' ? (
        'none later'
      ) : (
        <a href={link('records', { topic, partition, seek: 'offset', at: offset })}>{formatCount(offset)}</a>
      ),
  };
  return [
    {
      title: 'Partition',
      cell: ({ partition }) => <a href={link('records', { topic, partition })}>{partition}</a>,
    },
    ...(time ? [atTime] : []),
    { title: 'Start', class: 'number', cell: (row) => formatCount(row.logStart) },
    { title: 'Last stable', class: 'number optional', cell: (row) => formatCount(row.lastStable) },
    { title: 'End', class: 'number', cell: (row) => formatCount(row.highWatermark) },
    { title: 'Segments', class: 'number optional', cell: (row) => formatCount(row.segments) },
    { title: 'Size', class: 'number', cell: (row) => formatBytes(row.bytes) },
    {
      title: 'Uncompressed',
      class: 'number',
      cell: (row) => formatBytes(row.uncompressedBytes ?? row.bytes),
    },
  ];
}

function AddPartitions({ topic, partitions, close }: Topic & { close(): void }) {
  const [count, setCount] = useState(String(partitions + 1));
  return (
    <Form
      submit="Add"
      onCancel={close}
      onSubmit={() => send('POST', path`topics/${topic}/partitions`, { count: Number(count) }).then(close)}
    >
      <p>Existing keys may then map to different partitions. The count cannot be reduced later.</p>
      <Input label="New total" type="number" required value={count} onChange={setCount} />
    </Form>
  );
}
