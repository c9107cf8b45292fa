import { useMemo } from 'preact/hooks';
import type { Appended } from '../../admin/records/produce-route.ts';
import { path } from '../api/client.ts';
import type { LogRecord, Position } from '../api/types.ts';
import { editableValue } from '../format/payload.ts';
import { withQuery } from '../state/route.ts';
import { Input, Select, TextArea, useFields } from '../ui/controls.tsx';
import { Form } from '../ui/form.tsx';
import { TopicInput } from '../ui/topic-input.tsx';
import { DOUBT, deliver, describeClearing } from './deliver.tsx';
import { type Pair, PairsEditor } from './pairs-editor.tsx';

const ENCODINGS = { utf8: 'Text', base64: 'Base64' };

const isRetainFlag = ({ name, value, valueEncoding }: Pair): boolean =>
  name === 'mqtt.retain' && value === (valueEncoding === 'base64' ? btoa('1') : '1');

function initialFields(record: LogRecord | undefined) {
  const key = record && editableValue({ value: record.key, valueEncoding: record.keyEncoding }, 'input');
  const body = record && editableValue(record, 'textarea');
  return {
    topic: record?.topic ?? '',
    /** Undefined until it is edited. */
    partition: undefined as string | undefined,
    key: key?.value ?? '',
    keyEncoding: String(key?.valueEncoding ?? 'utf8'),
    value: body?.value ?? '',
    valueEncoding: String(body ? body.valueEncoding : 'utf8'),
    headers: (record?.headers ?? []).map(
      (header): Pair => ({ ...header, ...editableValue(header, 'input') }),
    ),
  };
}

export function useKafkaFields(record: LogRecord | undefined) {
  const initial = useMemo(() => initialFields(record), []);
  return [...useFields(initial), initial] as const;
}

export function KafkaEditor({
  fields: [values, bind, , initial],
  record,
  onStored,
}: {
  fields: ReturnType<typeof useKafkaFields>;
  record: LogRecord | undefined;
  /** Called with undefined when a new attempt starts. */
  onStored(position: Position | undefined): void;
}) {
  const { topic, key, keyEncoding, value, valueEncoding } = values;
  const isTombstone = valueEncoding === 'null';
  // The original's partition and MQTT topic would override another topic or key.
  const isMoved = topic !== initial.topic || key !== initial.key || keyEncoding !== initial.keyEncoding;
  const partition = values.partition ?? (isMoved ? '' : String(record?.partition ?? ''));
  const headers = values.headers.filter(
    (header) => !(isMoved && header.name === 'mqtt.topic' && initial.headers.includes(header)),
  );
  function produce() {
    onStored(undefined);
    const body = {
      // An empty field means a null key, unless the original key was empty.
      ...(key !== '' || record?.key === '' ? { key, keyEncoding } : {}),
      ...(isTombstone ? {} : { value, valueEncoding }),
      partition: partition ? Number(partition) : undefined,
      headers,
    };
    const address = headers.find(({ name }) => name === 'mqtt.topic')?.value ?? key;
    const isEmpty = isTombstone || value === '';
    const deletions = [
      isEmpty && headers.some(isRetainFlag) && describeClearing(address || `the MQTT topic of this record`),
      isTombstone && `In a compacted topic, a tombstone deletes every record with the key "${key}".`,
    ];
    return deliver<Appended>({
      post: (commit, params) => commit('POST', withQuery(path`topics/${topic}/records`, params), body, DOUBT),
      address,
      isEmpty,
      deletion: deletions.filter(Boolean).join(' ') || undefined,
      onStored: ({ records }) => onStored({ topic, ...records[0] } as Position),
    });
  }
  return (
    <Form submit="Produce" onSubmit={produce}>
      <div class="fields">
        <TopicInput {...bind('topic')} />
        <Input
          label="Partition"
          type="number"
          placeholder="By key"
          {...bind('partition')}
          value={partition}
        />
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
      <PairsEditor noun="Header" {...bind('headers')} value={headers} />
    </Form>
  );
}
