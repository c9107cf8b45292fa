import { path, send } from '../api/client.ts';
import type { LogRecord, Position } from '../api/types.ts';
import { Input, Select, TextArea, useFields } from '../ui/controls.tsx';
import { Form } from '../ui/form.tsx';
import { TopicInput } from '../ui/topic-input.tsx';
import { type Pair, PairsEditor } from './pairs-editor.tsx';

const ENCODINGS = { utf8: 'Text', base64: 'Base64' };

export function KafkaEditor({
  record,
  onSend,
}: {
  record: LogRecord | undefined;
  onSend(sending: Promise<Position>): unknown;
}) {
  const [values, bind] = useFields({
    topic: record?.topic ?? '',
    partition: String(record?.partition ?? ''),
    key: record?.key ?? '',
    keyEncoding: String(record?.keyEncoding ?? 'utf8'),
    value: record?.value ?? '',
    valueEncoding: String(record ? record.valueEncoding : 'utf8'),
    headers: (record?.headers ?? []) as Pair[],
  });
  const isTombstone = values.valueEncoding === 'null';
  async function produce(): Promise<Position> {
    const { topic, partition, key, keyEncoding, value, valueEncoding, headers } = values;
    const { records } = await send<{ records: [Omit<Position, 'topic'>] }>(
      'POST',
      path`topics/${topic}/records`,
      {
        // An empty field means a null key, unless the original key was empty.
        ...(key !== '' || record?.key === '' ? { key, keyEncoding } : {}),
        ...(isTombstone ? {} : { value, valueEncoding }),
        partition: partition ? Number(partition) : undefined,
        headers,
      },
    );
    return { topic, ...records[0] };
  }
  return (
    <Form submit="Produce" onSubmit={() => onSend(produce())}>
      <div class="fields">
        <TopicInput {...bind('topic')} />
        <Input label="Partition" type="number" placeholder="By key" {...bind('partition')} />
      </div>
      <Input label="Key" placeholder="None" {...bind('key')} />
      {!isTombstone && <TextArea label="Value" {...bind('value')} />}
      <div class="fields">
        <Select label="Key encoding" options={ENCODINGS} {...bind('keyEncoding')} />
        <Select
          label="Value encoding"
          options={{ ...ENCODINGS, null: 'Null (tombstone)' }}
          {...bind('valueEncoding')}
        />
      </div>
      <PairsEditor noun="Header" {...bind('headers')} />
    </Form>
  );
}
