import type { ConfigEntry } from '../../admin/topics/views.ts';
import { type Commit, send } from '../api/changes.ts';
import { path } from '../api/client.ts';
import { Checkbox, useFields } from '../ui/controls.tsx';
import { Action } from '../ui/dialog.tsx';
import { Confirmation, Form } from '../ui/form.tsx';
import { Badge, Card } from '../ui/layout.tsx';
import { Table } from '../ui/table.tsx';
import { describeDeletion } from './deletion.tsx';
import { SettingInput } from './setting-input.tsx';
import { divideSettings, formatSetting, kindOf, toConfigValue, toFieldText } from './settings.ts';

export function TopicConfig({
  topic,
  entries,
  isEditable,
}: {
  topic: string;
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
                {(close) => <EditConfig topic={topic} entry={entry} close={close} />}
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

function EditConfig({ topic, entry, close }: { topic: string; entry: ConfigEntry; close(): void }) {
  const { name } = entry;
  const initial = toFieldText(name, entry.value);
  const [{ config: text, restores }, bind] = useFields({ config: initial, restores: false });
  async function save() {
    // An unchanged value is kept exactly, because several values read as "unlimited".
    const value = restores ? null : text === initial ? entry.value : toConfigValue(name, text);
    const run = (commit: Commit) =>
      commit('PATCH', path`topics/${topic}`, { config: { [name]: value } }).then(close);
    const effect = await describeDeletion(topic, name, value ?? entry.default);
    return effect ? new Confirmation({ label: 'Save and delete', effect, run }) : run(send);
  }
  return (
    <Form submit="Save" onCancel={close} onSubmit={save}>
      {!restores && (
        <SettingInput
          setting={name}
          label="Value"
          required={kindOf(name) !== undefined}
          {...bind('config')}
        />
      )}
      <Checkbox label={`Restore the default (${formatSetting(name, entry.default)})`} {...bind('restores')} />
    </Form>
  );
}
