import { useMemo } from 'preact/hooks';
import type { Published } from '../../admin/mqtt/publish.ts';
import type { MqttForm } from '../../admin/mqtt/record-forms.ts';
import type { LogRecord, Position } from '../api/types.ts';
import { checkTopicName } from '../format/mqtt-topics.ts';
import { editableValue } from '../format/payload.ts';
import { formatQuantity, parseQuantity } from '../format/quantities.ts';
import { withQuery } from '../state/route.ts';
import { Checkbox, Input, Select, TextArea, useFields } from '../ui/controls.tsx';
import { Form } from '../ui/form.tsx';
import { QuantityInput } from '../ui/quantity.tsx';
import { DOUBT, deliver, describeClearing } from './deliver.tsx';
import { type Pair, PairsEditor } from './pairs-editor.tsx';

interface Props {
  fields: ReturnType<typeof useMqttFields>;
  message: MqttForm | undefined;
  /** Called with undefined when a new attempt starts. */
  onStored(position: Position | undefined): void;
}

export function useMqttFields(record: LogRecord | undefined, message: MqttForm | undefined) {
  const payload = useMemo(() => record && editableValue(record, 'textarea'), [record]);
  return useFields({
    topic: message?.topic ?? '',
    payload: payload?.value ?? '',
    payloadEncoding: String(payload?.valueEncoding ?? 'utf8'),
    qos: String(message?.qos ?? 1),
    retain: message?.retain ?? false,
    userProperties: (message?.userProperties ?? []) as Pair[],
    contentType: message?.contentType ?? '',
    responseTopic: message?.responseTopic ?? '',
    correlationData: message?.correlationData ?? '',
    expirySeconds:
      message?.expirySeconds === undefined ? '' : formatQuantity('duration', message.expirySeconds * 1000),
  });
}

export function MqttEditor({ fields: [values, bind], message, onStored }: Props) {
  function publish() {
    const body = {
      ...values,
      qos: Number(values.qos),
      contentType: values.contentType || undefined,
      responseTopic: values.responseTopic || undefined,
      correlationData: values.correlationData || undefined,
      expirySeconds: values.expirySeconds
        ? Math.ceil(parseQuantity('duration', values.expirySeconds) / 1000)
        : undefined,
      payloadFormat: message?.payloadFormat,
    };
    const clears = values.retain && values.payload === '';
    const deletion = clears ? describeClearing(values.topic) : undefined;
    onStored(undefined);
    return deliver<Published>({
      post: (commit, params) => commit('POST', withQuery('mqtt/publish', params), body, DOUBT),
      address: values.topic,
      isEmpty: values.payload === '',
      deletion,
      onStored,
    });
  }
  return (
    <Form submit="Publish" onSubmit={publish}>
      <Input label="Topic" placeholder="plant/7/temp" required check={checkTopicName} {...bind('topic')} />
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
      <details>
        <summary>MQTT 5 properties</summary>
        <div class="stack">
          <Input label="Content type" {...bind('contentType')} />
          <Input label="Response topic" check={checkTopicName} {...bind('responseTopic')} />
          <Input label="Correlation data (base64)" {...bind('correlationData')} />
          <QuantityInput kind="duration" label="Expiry" {...bind('expirySeconds')} />
        </div>
      </details>
      <PairsEditor noun="User property" {...bind('userProperties')} />
    </Form>
  );
}
