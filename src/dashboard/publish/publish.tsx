import { useState } from 'preact/hooks';
import type { MqttForm, RecordForms } from '../../admin/mqtt/record-forms.ts';
import { useApi, useMayPublish } from '../api/hooks.ts';
import type { LogRecord, Position } from '../api/types.ts';
import { recordLink, recordUrl } from '../records/query.ts';
import { useParams } from '../state/route.ts';
import { Segmented } from '../ui/controls.tsx';
import { Card, PageHeader } from '../ui/layout.tsx';
import { Loaded } from '../ui/states.tsx';
import { KafkaEditor } from './kafka-editor.tsx';
import { MqttEditor } from './mqtt-editor.tsx';

const PROTOCOL_LABELS: Record<string, string> = { mqtt: 'MQTT message', kafka: 'Kafka record' };

export function Publish() {
  const { topic, record } = useParams<'topic' | 'record'>();
  const mayPublish = useMayPublish();
  return (
    <>
      <PageHeader
        title="Publish"
        note={
          mayPublish
            ? 'Send an MQTT message or a Kafka record. Readers of both protocols receive it.'
            : 'Your role cannot publish.'
        }
      />
      {mayPublish && (topic && record ? <Resend url={recordUrl(topic, record)} /> : <Composer />)}
    </>
  );
}

function Resend({ url }: { url: string }) {
  const record = useApi<LogRecord>(`${url}?keyEncoding=utf8&valueEncoding=utf8`, 0);
  const forms = useApi<RecordForms>(`${url}/forms`, 0);
  return (
    <Loaded resource={record}>
      {(data) => (
        <Loaded resource={forms}>
          {({ kafka, mqtt }) => (
            <Composer record={{ ...data, headers: kafka.headers }} message={mqtt ?? undefined} />
          )}
        </Loaded>
      )}
    </Loaded>
  );
}

function Composer({ record, message }: { record?: LogRecord; message?: MqttForm | undefined }) {
  const [form, setForm] = useState(record && !record.mqtt ? 'kafka' : 'mqtt');
  const [stored, setStored] = useState<Position>();
  return (
    <Card
      title={record ? 'Resend record' : 'New message'}
      actions={<Segmented label="Send as" options={PROTOCOL_LABELS} value={form} onChange={setForm} />}
    >
      {form === 'kafka' ? (
        <KafkaEditor record={record} onStored={setStored} />
      ) : (
        <MqttEditor record={record} message={message} onStored={setStored} />
      )}
      {stored && (
        <div class="notice good" role="status">
          Stored in {stored.topic}, partition {stored.partition}, at offset {stored.offset}.
          <a href={recordLink(stored)}>View record</a>
        </div>
      )}
    </Card>
  );
}
