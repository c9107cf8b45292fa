import { useState } from 'preact/hooks';
import type { Page } from '../../admin/http/paging.ts';
import type { MappingRule, ResolvedMapping } from '../../admin/mqtt/mappings.ts';
import { query } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import { TOPIC_SOURCES } from '../records/both-forms.tsx';
import { Checkbox, Input, Select, useFields } from '../ui/controls.tsx';
import { Form } from '../ui/form.tsx';
import { Card, Facts } from '../ui/layout.tsx';
import { Empty, Loaded } from '../ui/states.tsx';
import { Table } from '../ui/table.tsx';

const KINDS: Record<string, string> = {
  topic: 'MQTT topic',
  filter: 'MQTT filter',
  kafkaTopic: 'Kafka topic',
};

export function MappingTester() {
  const [values, bind] = useFields({
    kind: 'topic',
    name: '',
    clientId: '',
    key: '',
    header: '',
    copied: false,
  });
  const [result, setResult] = useState<{ values: object; resolved: ResolvedMapping }>();
  const { kind, name, clientId, key, header, copied } = values;
  async function resolve() {
    const body = { [kind]: name, clientId, key: key || null, mqttTopicHeader: header || undefined, copied };
    setResult({ values, resolved: await query('POST', 'mappings:resolve', body) });
  }
  return (
    <Card title="Mapping tester">
      <Form submit="Test mapping" onSubmit={resolve}>
        <div class="fields">
          <Select label="Map from" options={KINDS} {...bind('kind')} />
          <Input label={KINDS[kind]!} required {...bind('name')} name={kind} />
          {kind === 'topic' && <Input label="Client ID" placeholder="Optional" {...bind('clientId')} />}
          {kind === 'kafkaTopic' && <Input label="Record key" placeholder="None" {...bind('key')} />}
          {kind === 'kafkaTopic' && (
            <Input label="mqtt.topic header" placeholder="None" {...bind('header')} />
          )}
          {kind === 'kafkaTopic' && header !== '' && (
            <Checkbox label="Copied with its headers" {...bind('copied')} />
          )}
        </div>
      </Form>
      {result?.values === values && (
        <div role="status">
          <Facts rows={describe(result.resolved)} />
        </div>
      )}
    </Card>
  );
}

function describe(resolved: ResolvedMapping): [string, string | number][] {
  if (resolved.asked === 'filter') {
    if (resolved.topics.length === 0) return [['Kafka topics', 'none yet']];
    return resolved.topics.map(({ topic, partitions }) => [topic, `partitions ${partitions.join(', ')}`]);
  }
  const common: [string, string][] = [
    ['Mapping', resolved.rule === null ? 'default' : `rule ${resolved.rule}`],
    ['MQTT delivery', resolved.delivers ? 'yes' : 'no'],
  ];
  if (resolved.asked === 'record')
    return [
      ['MQTT topic', resolved.mqttTopic],
      ['Reason', TOPIC_SOURCES[resolved.by]],
      ['QoS', resolved.qos],
      ...common,
    ];
  return [
    ['Kafka topic', resolved.topic ?? 'invalid name'],
    ['Key', resolved.key],
    ['Partition', resolved.partition ?? 'the topic does not exist yet'],
    ...common,
    ['MQTT publishes', resolved.publishes ? 'accepted' : 'rejected'],
  ];
}

export function MappingRules() {
  const rules = useApi<Page<MappingRule>>('mappings');
  return (
    <Card title="Mapping rules">
      <Loaded resource={rules}>
        {({ items }) => (
          <Table
            rows={items}
            empty={
              <Empty title="Default mapping only">The first level of an MQTT topic is its Kafka topic.</Empty>
            }
            columns={[
              { title: 'Rule', cell: (rule) => rule.index },
              { title: 'Match', class: 'mono wrap', cell: (rule) => rule.match },
              { title: 'Topic', class: 'mono wrap', cell: (rule) => rule.topic ?? rule.preset ?? 'default' },
              { title: 'Key', class: 'mono wrap', cell: (rule) => rule.key },
              { title: 'Direction', class: 'optional', cell: (rule) => rule.direction },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
