import type { GroupCommand, GroupCommandList } from '../../admin/commands/group-routes.ts';
import { useApi } from '../api/hooks.ts';
import { previewText } from '../format/payload-preview.ts';
import { link } from '../state/route.ts';
import { Card, PageHeader } from '../ui/layout.tsx';
import { Empty, Loaded } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';
import { Time } from '../ui/time.tsx';
import { commandLink } from './command-result.tsx';
import { SendCommand } from './send-command.tsx';

/** Each poll searches the log. */
const POLL_MS = 10_000;

const COLUMNS: Column<GroupCommand>[] = [
  {
    title: 'Topic',
    class: 'mono key',
    cell: (command) => (
      <a class="row-link" href={commandLink(command)}>
        {command.mqttTopic}
      </a>
    ),
  },
  { title: 'Payload', class: 'mono fill', cell: ({ payload }) => previewText(payload) },
  { title: 'User', class: 'optional muted', cell: ({ sender }) => sender ?? '–' },
  { title: 'Sent', class: 'optional muted', cell: ({ timestampMs }) => <Time ms={timestampMs} /> },
];

export function GroupCommands() {
  const resource = useApi<GroupCommandList>('group-commands', POLL_MS);
  return (
    <>
      <PageHeader title="Group commands" note={<a href={link('devices')}>← All devices</a>}>
        <SendCommand />
      </PageHeader>
      <Card title="The last 50 commands to @all and to groups">
        {resource.data?.partial && (
          <p class="notice">A part of the log was not searched, so commands may be missing.</p>
        )}
        <Loaded resource={resource}>
          {({ items }) => (
            <Table rows={items} columns={COLUMNS} empty={<Empty title="No group commands" />} />
          )}
        </Loaded>
      </Card>
    </>
  );
}
