// The outcomes of a command. They are read from the stored receipts, so its address shows them again later.

import type { CommandStatus } from '../../admin/commands/schemas.ts';
import { path } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import { formatCount, formatTime, plural } from '../format/numbers.ts';
import { link, withQuery } from '../state/route.ts';
import { Badge, Card, Facts, PageHeader } from '../ui/layout.tsx';
import { Loaded } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';

/** The most that the API lists. */
const MISSING_MAX = 100_000;
const TONES = { delivered: 'good', sent: 'good', dropped: 'bad', waiting: 'warning' } as const;

type CommandAddress = Pick<CommandStatus, 'id' | 'mqttTopic'>;

const COLUMNS: Column<CommandStatus['missing'][number]>[] = [
  {
    title: 'Device',
    class: 'key',
    cell: ({ clientId }) => <a href={link('devices', { id: clientId })}>{clientId}</a>,
  },
  {
    title: 'Outcome',
    class: 'fill wrap',
    cell: ({ outcome, reason, alreadySent }) =>
      reason === 'erased'
        ? 'Unknown, because the device was erased'
        : `${alreadySent ? 'Already sent, then ' : ''}${outcome}${reason === null ? '' : `: ${reason}`}`,
  },
];

export function commandLink({ id, mqttTopic }: CommandAddress): string {
  return link('devices', { command: id, mqttTopic });
}

export function CommandResult({ id, mqttTopic }: { id: string; mqttTopic: string | undefined }) {
  const resource = useApi<CommandStatus>(
    withQuery(path`commands/${id}`, { mqttTopic, missingMax: MISSING_MAX }),
  );
  const to = resource.data?.to;
  const back =
    to === undefined || to.startsWith('@') ? (
      <a href={link('devices', { commands: 'groups' })}>← Group commands</a>
    ) : (
      <a href={link('devices', { id: to })}>← {to}</a>
    );
  return (
    <>
      <PageHeader title={to === undefined ? 'Command' : `Command to ${to}`} note={back} />
      <Loaded resource={resource}>{(command) => <Outcomes command={command} />}</Loaded>
    </>
  );
}

function Outcomes({ command }: { command: CommandStatus }) {
  const { id, to, mqttTopic, timestampMs, expiresAtMs, state, counts, missing, partial } = command;
  const totals = Object.entries(counts).flatMap(([name, count]) =>
    count === 0 ? [] : `${formatCount(count)} ${name}`,
  );
  return (
    <>
      {partial && (
        <div class="notice warning">Not all receipts could be read, so fewer devices may be waiting.</div>
      )}
      <Card title="Result">
        <div role="status">
          <Facts
            rows={[
              [
                'Outcome',
                <Badge key="outcome" tone={TONES[state]}>
                  {totals.join(', ') || 'No devices'}
                </Badge>,
              ],
              ['Topic', mqttTopic],
              ['ID', id],
              ['Sent', formatTime(timestampMs)],
              ['Expires', expiresAtMs === null ? undefined : formatTime(expiresAtMs)],
            ]}
          />
        </div>
        {to.startsWith('@') && to !== '@all' && (
          <small>
            The result follows today's members of the group. A device that was removed since still counts.
          </small>
        )}
      </Card>
      <Devices devices={missing.filter(({ alreadySent }) => !alreadySent)} title="without the command" />
      <Devices devices={missing.filter(({ alreadySent }) => alreadySent)} title="that may have the command" />
      {missing.length === MISSING_MAX && (
        <small>Only the first {formatCount(MISSING_MAX)} devices are listed.</small>
      )}
    </>
  );
}

function Devices({ devices, title }: { devices: CommandStatus['missing']; title: string }) {
  if (devices.length === 0) return null;
  return (
    <Card title={`${plural(devices.length, 'device')} ${title}`}>
      <Table rows={devices} columns={COLUMNS} keyOf={({ clientId }) => clientId} />
    </Card>
  );
}
