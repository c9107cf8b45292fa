import { useMemo } from 'preact/hooks';
import { path, send } from '../api/client.ts';
import type { LogRecord, Position } from '../api/types.ts';
import { editableValue } from '../format/payload.ts';
import { Input, Select, TextArea, useFields } from '../ui/controls.tsx';
import { Form } from '../ui/form.tsx';
import { TopicInput } from '../ui/topic-input.tsx';
import { type Pair, PairsEditor } from './pairs-editor.tsx';

const ENCODINGS = { utf8: 'Text', base64: 'Base64' };

function initialFields(record: LogRecord | undefined) {
  const key = record && editableValue({ value: record.key, valueEncoding: record.keyEncoding }, 'input');
  const body = record && editableValue(record, 'textarea');
  return {
    topic: record?.topic ?? '',
    partition: String(record?.partition ?? ''),
    key: key?.value ?? '',
    keyEncoding: String(key?.valueEncoding ?? 'utf8'),
    value: body?.value ?? '',
    valueEncoding: String(body ? body.valueEncoding : 'utf8'),
    headers: (record?.headers ?? []).map(
      (header): Pair => ({ ...header, ...editableValue(header, 'input') }),
    ),
  };
}

export function KafkaEditor({
  record,
  onSend,
}: {
  record: LogRecord | undefined;
  onSend(sending: Promise<Position>): unknown;
}) {
  const [values, bind] = useFields(useMemo(() => initialFields(record), [record]));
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
