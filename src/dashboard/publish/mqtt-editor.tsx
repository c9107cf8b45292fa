import { useMemo } from 'preact/hooks';
import { send } from '../api/client.ts';
import type { LogRecord, MqttForm, Position } from '../api/types.ts';
import { editableValue } from '../format/payload.ts';
import { Checkbox, Input, Select, TextArea, useFields } from '../ui/controls.tsx';
import { Form } from '../ui/form.tsx';
import { type Pair, PairsEditor } from './pairs-editor.tsx';

interface Props {
  record: LogRecord | undefined;
  message: MqttForm | undefined;
  onSend(sending: Promise<Position>): unknown;
}

export function MqttEditor({ record, message, onSend }: Props) {
  const payload = useMemo(() => record && editableValue(record, 'textarea'), [record]);
  const [values, bind] = useFields({
    topic: message?.topic ?? '',
    payload: payload?.value ?? '',
    payloadEncoding: String(payload?.valueEncoding ?? 'utf8'),
    qos: String(message?.qos ?? 1),
    retain: message?.retain ?? false,
    userProperties: (message?.userProperties ?? []) as Pair[],
    contentType: message?.contentType ?? '',
    responseTopic: message?.responseTopic ?? '',
    correlationData: message?.correlationData ?? '',
    expirySeconds: String(message?.expirySeconds ?? ''),
  });
  const publish = () =>
    send<Position>('POST', 'mqtt/publish', {
      ...values,
      qos: Number(values.qos),
      contentType: values.contentType || undefined,
      responseTopic: values.responseTopic || undefined,
      correlationData: values.correlationData || undefined,
      expirySeconds: values.expirySeconds ? Number(values.expirySeconds) : undefined,
      payloadFormat: message?.payloadFormat,
    });
  return (
    <Form submit="Publish" onSubmit={() => onSend(publish())}>
      <Input label="Topic" placeholder="plant/7/temp" required {...bind('topic')} />
      <TextArea label="Payload" {...bind('payload')} />
      <div class="fields">
        <Select label="Encoding" options={{ utf8: 'Text', base64: 'Base64' }} {...bind('payloadEncoding')} />
        <Select
          label="QoS"
          options={{ 0: '0: at most once', 1: '1: at least once', 2: '2: exactly once' }}
          {...bind('qos')}
        />
        <Checkbox label="Retain" {...bind('retain')} />
      </div>
      {values.retain && values.payload === '' && (
        <div class="notice warning">An empty payload clears the topic's retained message.</div>
      )}
      <details>
        <summary>MQTT 5 properties</summary>
        <div class="stack">
          <Input label="Content type" {...bind('contentType')} />
          <Input label="Response topic" {...bind('responseTopic')} />
          <Input label="Correlation data (base64)" {...bind('correlationData')} />
          <Input label="Expiry (seconds)" type="number" {...bind('expirySeconds')} />
        </div>
      </details>
      <PairsEditor noun="User property" {...bind('userProperties')} />
    </Form>
  );
}
