import { send } from '../api/client.ts';
import { Checkbox, Input, useFields } from '../ui/controls.tsx';
import { Action } from '../ui/dialog.tsx';
import { Form } from '../ui/form.tsx';
import { Badge, Card } from '../ui/layout.tsx';
import { Table } from '../ui/table.tsx';

export interface ConfigEntry {
  name: string;
  value: string;
  source: 'topic' | 'hub' | 'default';
  default: string;
}

export function TopicConfig({
  url,
  entries,
  isEditable,
}: {
  url: string;
  entries: readonly ConfigEntry[];
  isEditable: boolean;
}) {
  return (
    <Card title="Configuration">
      <Table
        rows={entries}
        keyOf={({ name }) => name}
        columns={[
          { title: 'Name', class: 'mono wrap', cell: ({ name }) => name },
          { title: 'Value', class: 'mono wrap', cell: ({ value }) => value },
          {
            title: 'Source',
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
    </Card>
  );
}

function EditConfig({ url, entry, close }: { url: string; entry: ConfigEntry; close(): void }) {
  const [{ value, restores }, bind] = useFields({ value: entry.value, restores: false });
  return (
    <Form
      submit="Save"
      onCancel={close}
      onSubmit={() => send('PATCH', url, { config: { [entry.name]: restores ? null : value } }).then(close)}
    >
      {!restores && <Input label="Value" {...bind('value')} />}
      <Checkbox label={`Restore the default (${entry.default})`} {...bind('restores')} />
      {/^(retention|cleanup)\./.test(entry.name) && (
        <div class="notice warning">Changing this setting can delete existing records.</div>
      )}
    </Form>
  );
}
