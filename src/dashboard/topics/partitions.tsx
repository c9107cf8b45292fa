import { useState } from 'preact/hooks';
import type { PartitionOffsets, TopicOffsets } from '../../admin/topics/offset-routes.ts';
import type { TopicItem } from '../../admin/topics/views.ts';
import { path } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import { formatBytes, formatCount, plural } from '../format/numbers.ts';
import { fromAddressTime, toAddressTime } from '../format/times.ts';
import { link, setParams, useParams, withQuery } from '../state/route.ts';
import { Input } from '../ui/controls.tsx';
import { Action } from '../ui/dialog.tsx';
import { Confirmation, Form } from '../ui/form.tsx';
import { Card } from '../ui/layout.tsx';
import { Loaded } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';
import { TimeInput } from '../ui/time.tsx';

export function Partitions({ topic, isEditable }: { topic: TopicItem; isEditable: boolean }) {
  const { time } = useParams<'time'>();
  const [draft, setDraft] = useState(fromAddressTime(time ?? ''));
  const offsets = useApi<TopicOffsets>(withQuery(path`topics/${topic.topic}/offsets`, { at: time }));
  return (
    <Card
      title="Partitions"
      actions={
        isEditable && (
          <Action label="Add partitions">{(close) => <AddPartitions {...topic} close={close} />}</Action>
        )
      }
    >
      <Form inline submit="Look up" onSubmit={() => setParams({ time: toAddressTime(draft) })}>
        <TimeInput label="Offset by time" value={draft} onChange={setDraft} />
      </Form>
      <Loaded resource={offsets}>
        {({ partitions }) => <Table rows={partitions} columns={columns(topic.topic, time)} />}
      </Loaded>
    </Card>
  );
}

function columns(topic: string, time: string | undefined): Column<PartitionOffsets>[] {
  const atTime: Column<PartitionOffsets> = {
    title: `At ${fromAddressTime(time ?? '')}`,
    class: 'number',
    cell: ({ partition, at: [found] }) =>
      found!.reason === 'end' ? (
        'none later'
      ) : (
        <a href={link('records', { topic, partition, seek: 'offset', at: found!.offset })}>
          {formatCount(found!.offset)}
        </a>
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

function AddPartitions({ topic, partitions, close }: TopicItem & { close(): void }) {
  const [count, setCount] = useState(String(partitions + 1));
  const check = (text: string) => {
    if (Number(text) <= partitions) throw new Error(`The new total must be more than ${partitions}.`);
  };
  const ask = () =>
    new Confirmation({
      label: `Add ${plural(Number(count) - partitions, 'partition')}`,
      effect: <p>Existing keys may then map to different partitions. The count cannot be reduced later.</p>,
      run: (commit) => commit('POST', path`topics/${topic}/partitions`, { count: Number(count) }).then(close),
    });
  return (
    <Form submit="Add" onCancel={close} onSubmit={ask}>
      <Input
        label="New total"
        name="count"
        type="number"
        required
        check={check}
        value={count}
        onChange={setCount}
      />
    </Form>
  );
}
