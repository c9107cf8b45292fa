import { useState } from 'preact/hooks';
import type { AddedRules, RuleItem } from '../../admin/security/rules.ts';
import { type Commit, send } from '../api/changes.ts';
import { type ApiError, path } from '../api/client.ts';
import { checkKafkaTopic, checkTrimmed } from '../format/names.ts';
import { Confirm } from '../ui/confirm.tsx';
import { Checkbox, Input, Select, useFields } from '../ui/controls.tsx';
import { Action } from '../ui/dialog.tsx';
import { FieldError } from '../ui/errors.ts';
import { Confirmation, Form } from '../ui/form.tsx';
import { Badge, Card } from '../ui/layout.tsx';
import { PagedTable, SearchBox } from '../ui/paged-table.tsx';
import { Empty } from '../ui/states.tsx';
import type { Column } from '../ui/table.tsx';
import { ConnectedClients } from './connected-clients.tsx';
import { describeAccess, describeRule, KINDS, OPERATIONS } from './rule-model.ts';

const COLUMNS: Column<RuleItem>[] = [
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
          onConfirm={(commit) => commit('DELETE', path`access/rules/${rule.id}`)}
        >
          This deletes the rule <b>{describeRule(rule)}</b>, and applies to connected clients at once.{' '}
          <ConnectedClients user={rule.user} />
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

/** The message names the API's field, which the form shows under another label. */
function blameField(error: ApiError): never {
  if (error.field === undefined) throw error;
  throw new FieldError(error.field, error.message.replace(/^Invalid rule: "\w+" /, ''));
}

/** The hub itself explains a misplaced `*` or placeholder. */
function checkTopicPattern(name: string): void {
  checkTrimmed(name);
  checkKafkaTopic(name.replaceAll(/\*|\{\w+\}/g, 'x'));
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
  const { kind, name, from } = values;
  // The choices that do not apply to this kind are kept for another one.
  const offered = ['all', ...OPERATIONS[kind]!];
  const operations = values.operations.filter((operation) => offered.includes(operation));
  const allowsPrefix = kind !== 'cluster' && kind !== 'mqtt';
  const [isForced, setForced] = useState(false);
  const [warnings, setWarnings] = useState<string[]>();
  function save() {
    if (operations.length === 0) throw new Error('Select at least one operation.');
    const rule = {
      ...values,
      operations,
      prefixed: allowsPrefix && values.prefixed,
      name: kind === 'cluster' ? '*' : name,
      from: from || undefined,
    };
    async function run(commit: Commit) {
      const body = { rules: [rule], force: isForced || undefined };
      const added = await commit<AddedRules>('POST', 'access/rules', body).catch(blameField);
      if (added.warnings === undefined) close();
      else setWarnings(added.warnings);
    }
    if (values.effect === 'allow') return run(send);
    const effect = (
      <p>
        The rule <b>{describeRule(rule)}</b> overrides the rules that allow this, and applies to connected
        clients at once. <ConnectedClients user={values.user} />
      </p>
    );
    return new Confirmation({ label: 'Deny access', effect, run });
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
      isOn ? [...values.operations, operation] : values.operations.filter((other) => other !== operation),
    );
  return (
    <Form submit="Save" onSubmit={save} onCancel={close}>
      <div class="fields">
        <Input
          label="User"
          placeholder="A name, or * for all"
          required
          check={checkTrimmed}
          {...bind('user')}
        />
        <Select label="Effect" options={{ allow: 'Allow', deny: 'Deny' }} {...bind('effect')} />
      </div>
      <div class="fields">
        <Select
          label="Resource"
          options={KINDS}
          value={kind}
          onChange={(value) => setValues({ ...values, kind: value })}
        />
        {kind !== 'cluster' && (
          <Input
            label="Name"
            placeholder={kind === 'mqtt' ? 'plant/{user}/#' : 'A name, or * for all'}
            required
            check={kind === 'topic' ? checkTopicPattern : checkTrimmed}
            {...bind('name')}
          />
        )}
        {allowsPrefix && <Checkbox label="Prefix" {...bind('prefixed')} />}
        {kind === 'mqtt' && name.includes('*') && (
          <Checkbox label="Force a literal *" value={isForced} onChange={setForced} />
        )}
      </div>
      <h3>Operations</h3>
      <div class="row">
        {offered.map((operation) => (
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
