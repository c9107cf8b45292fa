import { useState } from 'preact/hooks';
import { path, send } from '../api/client.ts';
import { Checkbox, Input, Select, useFields } from '../ui/controls.tsx';
import { Action, Confirm } from '../ui/dialog.tsx';
import { Form } from '../ui/form.tsx';
import { Badge, Card } from '../ui/layout.tsx';
import { PagedTable, SearchBox } from '../ui/paged-table.tsx';
import { Empty } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';
import { describeAccess, describeRule, KINDS, OPERATIONS, type Rule } from './rule-model.ts';

const COLUMNS: Column<Rule>[] = [
  {
    title: 'Effect',
    cell: ({ effect }) => <Badge tone={effect === 'allow' ? 'good' : 'bad'}>{effect}</Badge>,
  },
  { title: 'User', cell: ({ user }) => user },
  { title: 'Access', class: 'fill mono wrap', cell: describeAccess },
  {
    title: '',
    class: 'number',
    cell: (rule) =>
      rule.source === 'file' ? (
        <Badge>config file</Badge>
      ) : (
        <Confirm
          label="Delete"
          title="Delete rule"
          kind="quiet"
          onConfirm={() => send('DELETE', path`access/rules/${rule.id}`)}
        >
          Delete the rule <b>{describeRule(rule)}</b>? The change also applies to connected clients.
        </Confirm>
      ),
  },
];

export function Rules() {
  const add = (
    <Action label="Add rule" kind="primary">
      {(close) => <RuleForm close={close} />}
    </Action>
  );
  return (
    <Card
      title="Access rules"
      actions={
        <>
          <SearchBox />
          {add}
        </>
      }
    >
      <PagedTable
        url="access/rules"
        columns={COLUMNS}
        keyOf={({ id }) => id}
        empty={
          <Empty title="No access rules">A user without a role has no access until a rule allows it.</Empty>
        }
      />
    </Card>
  );
}

function RuleForm({ close }: { close(): void }) {
  const [values, bind, setValues] = useFields({
    effect: 'allow',
    user: '',
    kind: 'topic',
    name: '',
    prefixed: false,
    from: '',
    operations: [] as string[],
  });
  const { kind, name, from, operations } = values;
  const [isForced, setForced] = useState(false);
  const [warnings, setWarnings] = useState<string[]>();
  async function save() {
    if (operations.length === 0) throw new Error('Select at least one operation.');
    const added = await send<{ warnings?: string[] }>('POST', 'access/rules', {
      rules: [{ ...values, name: kind === 'cluster' ? '*' : name, from: from || undefined }],
      force: isForced || undefined,
    });
    if (added.warnings === undefined) close();
    else setWarnings(added.warnings);
  }
  if (warnings !== undefined)
    return (
      <Form submit="Close" onSubmit={close}>
        <div class="notice warning" role="status">
          The rule was saved. {warnings.join(' ')}
        </div>
      </Form>
    );
  const toggle = (operation: string, isOn: boolean) =>
    bind('operations').onChange(
      isOn ? [...operations, operation] : operations.filter((other) => other !== operation),
    );
  return (
    <Form submit="Save" onSubmit={save} onCancel={close}>
      <div class="fields">
        <Input label="User" placeholder="A name, or * for all" required {...bind('user')} />
        <Select label="Effect" options={{ allow: 'Allow', deny: 'Deny' }} {...bind('effect')} />
      </div>
      <div class="fields">
        <Select
          label="Resource"
          options={KINDS}
          value={kind}
          onChange={(value) => setValues({ ...values, kind: value, operations: [], prefixed: false })}
        />
        {kind !== 'cluster' && (
          <Input
            label="Name"
            placeholder={kind === 'mqtt' ? 'plant/{user}/#' : 'A name, or * for all'}
            required
            {...bind('name')}
          />
        )}
        {kind !== 'cluster' && kind !== 'mqtt' && <Checkbox label="Prefix" {...bind('prefixed')} />}
        {kind === 'mqtt' && name.includes('*') && (
          <Checkbox label="Force a literal *" value={isForced} onChange={setForced} />
        )}
      </div>
      <h3>Operations</h3>
      <div class="row">
        {['all', ...OPERATIONS[kind]!].map((operation) => (
          <Checkbox
            key={operation}
            label={operation}
            value={operations.includes(operation)}
            onChange={(isOn) => toggle(operation, isOn)}
          />
        ))}
      </div>
      <Input label="Client address" placeholder="Any, or a range such as 10.0.0.0/8" {...bind('from')} />
    </Form>
  );
}
