// A record as Kafka consumers and MQTT subscribers receive it, with the mapping rule in between.

import type { MqttForm, RecordForms } from '../../admin/mqtt/record-forms.ts';
import type { LogRecord } from '../api/types.ts';
import { formatTime } from '../format/numbers.ts';
import { isText, keyOf, previewValue } from '../format/payload.ts';
import { Badge, Card, Facts } from '../ui/layout.tsx';
import { Empty } from '../ui/states.tsx';

export const TOPIC_SOURCES: Readonly<Record<MqttForm['by'], string>> = {
  header: 'The mqtt.topic header sets the MQTT topic.',
  rule: 'The rule, applied in reverse, gives the MQTT topic.',
  key: 'The key is the MQTT topic, because it maps to this Kafka topic.',
  name: 'The Kafka topic name is the MQTT topic.',
};

export function BothForms({ record, forms: { kafka, mqtt } }: { record: LogRecord; forms: RecordForms }) {
  const isFromMqtt = record.mqtt !== undefined;
  return (
    <div class="forms">
      <Card title="Kafka record" actions={!isFromMqtt && <Badge tone="kafka">Original</Badge>}>
        <Facts
          rows={[
            ['Topic', record.topic],
            ['Key', previewValue(keyOf(record))],
            ['Partition', record.partition],
            ['Offset', record.offset],
            ['Timestamp', formatTime(record.timestampMs, 'ms')],
            ['Producer ID', record.producerId],
            ['Transactional', record.transactional && 'yes'],
          ]}
        />
        <Pairs
          title="Headers"
          rows={kafka.headers.map((header) => [
            header.name,
            isText(header) ? header.value : previewValue(header),
          ])}
        />
      </Card>
      <section class="mapping" aria-label="Mapping">
        {mqtt && <Mapping form={mqtt} isFromMqtt={isFromMqtt} />}
      </section>
      <Card title="MQTT message" actions={isFromMqtt && <Badge tone="mqtt">Original</Badge>}>
        {mqtt ? (
          <Message form={mqtt} publisher={record.mqtt?.clientId} />
        ) : (
          <Empty title="No MQTT form">The topic is internal, or the hub has no MQTT listener.</Empty>
        )}
      </Card>
    </div>
  );
}

function Mapping({ form: { rule, by }, isFromMqtt }: { form: MqttForm; isFromMqtt: boolean }) {
  const forward = rule
    ? 'The rule gives the Kafka topic and key.'
    : 'The first level is the Kafka topic, and the full MQTT topic is the key.';
  return (
    <>
      <span class="arrow" aria-hidden="true">
        {isFromMqtt ? '←' : '→'}
      </span>
      <strong>{rule ? `Rule ${rule.index}` : 'Default mapping'}</strong>
      <small>{isFromMqtt ? forward : TOPIC_SOURCES[by]}</small>
      {rule && (
        <Facts
          rows={[
            ['match', rule.match],
            ['preset', rule.preset ?? undefined],
            ['topic', rule.topic ?? undefined],
            ['key', rule.key],
          ]}
        />
      )}
    </>
  );
}

function Message({ form, publisher }: { form: MqttForm; publisher: string | undefined }) {
  return (
    <>
      {!form.delivers && <div class="notice warning">Not delivered: the rule is inbound only.</div>}
      {form.expired && <div class="notice warning">No longer delivered: the message has expired.</div>}
      <Facts
        rows={[
          ['Topic', form.topic],
          ['QoS', form.qos],
          ['Retain', form.retain ? 'yes' : 'no'],
          ['Publisher', publisher],
          ['Content type', form.contentType],
          ['Payload format', form.payloadFormat],
          ['Response topic', form.responseTopic],
          [
            'Correlation data',
            form.correlationData && previewValue({ value: form.correlationData, valueEncoding: 'base64' }),
          ],
          ['Expiry (seconds)', form.expirySeconds],
        ]}
      />
      <Pairs title="User properties" rows={form.userProperties.map(({ name, value }) => [name, value])} />
    </>
  );
}

function Pairs({ title, rows }: { title: string; rows: [string, string | null][] }) {
  return (
    <>
      <h3>{title}</h3>
      {rows.length === 0 ? <small>None</small> : <Facts rows={rows} />}
    </>
  );
}
