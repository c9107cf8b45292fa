import { useState } from 'preact/hooks';
import type { MqttForm, RecordForms } from '../../admin/mqtt/record-forms.ts';
import { useApi, useMayPublish } from '../api/hooks.ts';
import type { LogRecord, Position } from '../api/types.ts';
import { recordLink, recordUrl } from '../records/query.ts';
import { useParams } from '../state/route.ts';
import { Segmented } from '../ui/controls.tsx';
import { Card, PageHeader } from '../ui/layout.tsx';
import { Loaded } from '../ui/states.tsx';
import { KafkaEditor, useKafkaFields } from './kafka-editor.tsx';
import { MqttEditor, useMqttFields } from './mqtt-editor.tsx';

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
  const mqttFields = useMqttFields(record, message);
  const kafkaFields = useKafkaFields(record);
  /** Each form keeps its own fields. The payload moves along, and so does the topic if the other form has none. */
  function changeForm(next: string) {
    const [[mqtt, , setMqtt], [kafka, , setKafka]] = [mqttFields, kafkaFields];
    const isTombstone = kafka.valueEncoding === 'null';
    if (next === form) return;
    if (next === 'mqtt')
      setMqtt({
        ...mqtt,
        topic: mqtt.topic || kafka.topic,
        payload: isTombstone ? '' : kafka.value,
        payloadEncoding: isTombstone ? 'utf8' : kafka.valueEncoding,
      });
    else
      setKafka({
        ...kafka,
        topic: kafka.topic || mqtt.topic,
        ...(!(isTombstone && mqtt.payload === '') && {
          value: mqtt.payload,
          valueEncoding: mqtt.payloadEncoding,
        }),
      });
    setForm(next);
  }
  return (
    <Card
      title={record ? 'Resend record' : 'New message'}
      actions={<Segmented label="Send as" options={PROTOCOL_LABELS} value={form} onChange={changeForm} />}
    >
      {form === 'kafka' ? (
        <KafkaEditor fields={kafkaFields} record={record} onStored={setStored} />
      ) : (
        <MqttEditor fields={mqttFields} message={message} onStored={setStored} />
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
