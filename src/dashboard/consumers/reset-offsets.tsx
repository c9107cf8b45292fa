import { upperBound } from '../../admin/bounds.ts';
import type { GroupReset, OffsetChange } from '../../admin/groups/offset-routes.ts';
import type { Commit } from '../api/changes.ts';
import { path, query } from '../api/client.ts';
import { checkKafkaTopic } from '../format/names.ts';
import { formatCount, plural } from '../format/numbers.ts';
import { toAddressTime } from '../format/times.ts';
import { Input, Select, useFields } from '../ui/controls.tsx';
import { Confirmation, Form } from '../ui/form.tsx';
import { type Column, Table } from '../ui/table.tsx';
import { TimeInput } from '../ui/time.tsx';

const TARGETS = { earliest: 'Earliest', latest: 'Latest', offset: 'Offset', time: 'Time', shift: 'Shift by' };
const EXAMPLES: Readonly<Record<string, string>> = { offset: '0', shift: '-100' };

const COLUMNS: Column<OffsetChange>[] = [
  { title: 'Topic', class: 'fill', cell: ({ topic }) => topic },
  { title: 'Partition', class: 'number', cell: ({ partition }) => partition },
  { title: 'Before', class: 'number', cell: ({ before }) => formatCount(before) },
  { title: 'After', class: 'number', cell: ({ after }) => formatCount(after) },
];

interface ResetProps {
  /** The API path of a sink, a bridge or a group's offsets. */
  url: string;
  close(): void;
}

export function ResetOffsets({ group, close }: { group: string; close(): void }) {
  const url = path`groups/${group}/offsets`;
  return <ResetForm note="Stop the group's consumers first." url={url} close={close} />;
}

/** Resets a sink or a bridge. */
export function ResetCursors(props: ResetProps) {
  const note = 'Records before the new cursors are not sent, and those after them are sent again.';
  return <ResetForm note={note} {...props} />;
}

/** A reset can be applied only after a preview of the same values. */
function ResetForm({ note, url, close }: ResetProps & { note: string }) {
  const [{ target, to, topic, partition }, bind] = useFields({
    target: 'earliest',
    to: '',
    topic: '',
    partition: '',
  });
  /** Sends the previewed offsets, because a target such as `latest` may have moved since. */
  async function apply(commit: Commit, request: { to: string }, changes: readonly OffsetChange[]) {
    const partitions = changes
      .filter(({ after }) => after !== null)
      .map((change) => ({ topic: change.topic, partition: change.partition, offset: change.after }));
    if (partitions.length > 0) await commit('POST', `${url}:reset`, { to: request.to, partitions });
  }
  async function preview() {
    const value = target === 'time' ? toAddressTime(to) : to;
    const request = {
      to: target === 'time' || target in EXAMPLES ? `${target}:${value}` : target,
      topics: topic ? [topic] : undefined,
      partition: partition ? Number(partition) : undefined,
    };
    const { partitions } = await query<GroupReset>('POST', `${url}:reset`, {
      ...request,
      dryRun: true,
      count: true,
    });
    if (partitions.length === 0) throw new Error('There are no offsets to reset. Enter a topic.');
    const effect = (
      <>
        <p>{summarize(partitions)}</p>
        <Table rows={partitions} columns={COLUMNS} />
      </>
    );
    return new Confirmation({
      label: 'Apply reset',
      effect,
      run: (commit) => apply(commit, request, partitions).then(close),
    });
  }
  return (
    <Form submit="Preview" onSubmit={preview} onCancel={close}>
      <p class="muted">{note}</p>
      <div class="fields">
        <Input label="Topic" placeholder="All" check={checkKafkaTopic} {...bind('topic')} />
        <Input label="Partition" type="number" placeholder="All" {...bind('partition')} />
        <Select label="Reset to" options={TARGETS} {...bind('target')} />
      </div>
      {target === 'time' && <TimeInput label="Value" required {...bind('to')} />}
      {target in EXAMPLES && (
        <Input label="Value" type="number" required placeholder={EXAMPLES[target]} {...bind('to')} />
      )}
    </Form>
  );
}

function summarize(changes: readonly OffsetChange[]): string {
  function total(sign: number) {
    const moves = changes.filter(
      ({ before, after }) => before !== null && after !== null && sign * (after - before) > 0,
    );
    const count = moves.reduce((sum, { records }) => sum + records!, 0);
    return plural(
      count,
      'record',
      upperBound(
        count,
        moves.some(({ isEstimate }) => isEstimate),
      ),
    );
  }
  const fresh = changes.filter(({ before, after }) => before === null && after !== null).length;
  const unchanged = changes.filter(({ after }) => after === null).length;
  return [
    `The reset skips ${total(1)} and repeats ${total(-1)}.`,
    fresh > 0 ? `It also sets the first offset of ${plural(fresh, 'partition')}.` : '',
    unchanged > 0 ? `It cannot shift ${plural(unchanged, 'partition')} without an offset.` : '',
  ].join(' ');
}
