import { useState } from 'preact/hooks';
import type { DecisionItem } from '../../admin/security/rules.ts';
import { query } from '../api/client.ts';
import { Input, Select, useFields } from '../ui/controls.tsx';
import { Form } from '../ui/form.tsx';
import { Card } from '../ui/layout.tsx';
import { describeRule, KINDS, OPERATIONS } from './rule-model.ts';

export function AccessTester() {
  const [values, bind, setValues] = useFields({
    user: '',
    kind: 'topic',
    name: '',
    operation: 'read',
    clientId: '',
    from: '',
  });
  const [result, setResult] = useState<DecisionItem & { values: object }>();
  const { kind, clientId, from } = values;
  async function test() {
    const body = { ...values, clientId: clientId || undefined, from: from || undefined };
    setResult({ values, ...(await query<DecisionItem>('POST', 'access/test', body)) });
  }
  return (
    <Card title="Access tester">
      <Form submit="Test access" onSubmit={test}>
        <div class="fields">
          <Input label="User" required {...bind('user')} />
          <Select
            label="Resource"
            options={KINDS}
            value={kind}
            onChange={(value) => setValues({ ...values, kind: value, operation: OPERATIONS[value]![0]! })}
          />
          {kind !== 'cluster' && <Input label="Name" required {...bind('name')} />}
          <Select
            label="Operation"
            options={Object.fromEntries(OPERATIONS[kind]!.map((name) => [name, name]))}
            {...bind('operation')}
          />
          {kind === 'mqtt' && <Input label="Client ID" placeholder="Optional" {...bind('clientId')} />}
          <Input label="Client address" placeholder="Your address" {...bind('from')} />
        </div>
      </Form>
      {result?.values === values && (
        <div class={`notice ${result.allowed ? 'good' : 'bad'}`} role="status">
          <p>
            <strong>{result.allowed ? 'Allowed' : 'Denied'}</strong>: {result.reason}
          </p>
          {result.rule && <code>{describeRule(result.rule)}</code>}
        </div>
      )}
    </Card>
  );
}
