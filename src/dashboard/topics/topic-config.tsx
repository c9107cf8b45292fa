import { send } from '../api/client.ts';
import { Checkbox, Input, useFields } from '../ui/controls.tsx';
import { Action } from '../ui/dialog.tsx';
import { Form } from '../ui/form.tsx';
import { Badge, Card } from '../ui/layout.tsx';
import { Table } from '../ui/table.tsx';
import { type ConfigEntry, divideSettings, formatSetting } from './settings.ts';

export function TopicConfig({
  url,
  entries,
  isEditable,
}: {
  url: string;
  entries: readonly ConfigEntry[];
  isEditable: boolean;
}) {
  const { active, inactive } = divideSettings(entries);
  const table = (rows: readonly ConfigEntry[]) => (
    <Table
      rows={rows}
      keyOf={({ name }) => name}
      columns={[
        { title: 'Name', class: 'mono wrap', cell: ({ name }) => name },
        {
          title: 'Value',
          class: 'wrap',
          cell: ({ name, value }) => <span title={value}>{formatSetting(name, value)}</span>,
        },
        {
          title: 'Source',
          class: 'optional',
          cell: ({ source }) => <Badge tone={source === 'default' ? undefined : 'kafka'}>{source}</Badge>,
        },
        {
          title: '',
          class: 'number',
          cell: (entry) =>
            isEditable && (
              <Action label="Edit" title={`Edit ${entry.name}`} kind="quiet">
                {(close) => <EditConfig url={url} entry={entry} close={close} />}
              </Action>
            ),
        },
      ]}
    />
  );
  return (
    <Card title="Settings">
      {table(active)}
      <details>
        <summary>{inactive.length} settings without effect on this topic</summary>
        {table(inactive)}
      </details>
    </Card>
  );
}

function EditConfig({ url, entry, close }: { url: string; entry: ConfigEntry; close(): void }) {
  const [{ value, restores }, bind] = useFields({ value: entry.value, restores: false });
  const readable = formatSetting(entry.name, value);
  return (
    <Form
      submit="Save"
      onCancel={close}
      onSubmit={() => send('PATCH', url, { config: { [entry.name]: restores ? null : value } }).then(close)}
    >
      {!restores && <Input label="Value" {...bind('value')} />}
      {!restores && readable !== value && <small>{readable}</small>}
      <Checkbox
        label={`Restore the default (${formatSetting(entry.name, entry.default)})`}
        {...bind('restores')}
      />
      {/^(retention|cleanup)\./.test(entry.name) && (
        <div class="notice warning">Changing this setting can delete existing records.</div>
      )}
    </Form>
  );
}
