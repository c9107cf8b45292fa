import { useEffect, useMemo, useState } from 'preact/hooks';
import { newCommandId } from '../../admin/commands/command-id.ts';
import { ApiError, get, path, send } from '../api/client.ts';
import { formatCount } from '../format/numbers.ts';
import { withQuery } from '../state/route.ts';
import { Input, TextArea, useFields } from '../ui/controls.tsx';
import { Action } from '../ui/dialog.tsx';
import { Form } from '../ui/form.tsx';
import { Badge, Facts } from '../ui/layout.tsx';
import { Failure } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';

const WAIT_MS = 2000;
const MISSING_MAX = 10;
const TONES = { delivered: 'good', sent: 'good', dropped: 'bad', waiting: 'warning' } as const;

interface Outcome {
  clientId: string;
  outcome: string;
  reason: string | null;
}

interface Command {
  id: string;
  to: string;
  mqttTopic: string;
  state: keyof typeof TONES;
  counts: Record<string, number>;
  receipt: Outcome | null;
  missing: Outcome[];
  partial: boolean;
}

const formatOutcome = ({ outcome, reason }: Outcome) => (reason === null ? outcome : `${outcome}: ${reason}`);

const COLUMNS: Column<Outcome>[] = [
  { title: 'Device that lacks it', class: 'fill', cell: ({ clientId }) => clientId },
  { title: 'Outcome', cell: formatOutcome },
];

/** @param clientId without it, the form asks for the target */
export function SendCommand({ clientId }: { clientId?: string }) {
  return <Action label="Send command">{(close) => <SendForm clientId={clientId} onClose={close} />}</Action>;
}

function SendForm({ clientId, onClose }: { clientId: string | undefined; onClose(): void }) {
  const [fields, bind] = useFields({ to: clientId ?? '', subtopic: '', expiry: '', payload: '' });
  const [command, setCommand] = useState<Command>();
  // Submitting the form again after an error must not send the command twice.
  const id = useMemo(() => newCommandId(Date.now()), [fields.payload]);
  const submit = () =>
    send<Command>('POST', 'commands', {
      id,
      to: clientId ?? fields.to.trim(),
      subtopic: fields.subtopic.trim() || undefined,
      payload: fields.payload,
      expirySeconds: fields.expiry ? Number(fields.expiry) : undefined,
      missingMax: MISSING_MAX,
    }).then(setCommand);
  if (command !== undefined)
    return (
      <Form submit="Close" onSubmit={onClose}>
        <Progress first={command} />
      </Form>
    );
  return (
    <Form submit="Send" onSubmit={submit} onCancel={onClose}>
      <div class="fields">
        {clientId === undefined && (
          <Input label="To" required placeholder="Device, @all or @GROUP" {...bind('to')} />
        )}
        <Input label="Subtopic" placeholder="None" {...bind('subtopic')} />
        <Input label="Expiry (seconds)" type="number" placeholder="Default" {...bind('expiry')} />
      </div>
      <TextArea label="Payload" {...bind('payload')} />
    </Form>
  );
}

function Progress({ first }: { first: Command }) {
  const { command, error } = useOutcomes(first);
  const { id, to, mqttTopic, state, counts, receipt, missing, partial } = command;
  const isGroup = to.startsWith('@');
  const totals = Object.entries(counts).flatMap(([name, count]) =>
    count === 0 ? [] : `${formatCount(count)} ${name}`,
  );
  const outcome = isGroup ? totals.join(', ') : receipt ? formatOutcome(receipt) : state;
  return (
    <>
      <div role="status">
        <Facts
          rows={[
            ['Topic', mqttTopic],
            ['ID', id],
            [
              'Outcome',
              <Badge key="outcome" tone={TONES[state]}>
                {outcome}
              </Badge>,
            ],
          ]}
        />
      </div>
      {isGroup && missing.length > 0 && <Table rows={missing} columns={COLUMNS} />}
      {partial && <div class="notice">Not all receipts could be read.</div>}
      {state === 'waiting' && (
        <p class="muted">
          Closing this does not cancel the command. To ask later, run{' '}
          <code>polylog devices receipts {id}</code>.
        </p>
      )}
      {error && <Failure error={error} />}
    </>
  );
}

/** Follows the command while any device has no outcome. */
function useOutcomes(first: Command): { command: Command; error?: Error } {
  const [state, setState] = useState<{ command: Command; error?: Error }>({ command: first });
  useEffect(() => {
    const { command, error } = state;
    const isFinal = error instanceof ApiError && [401, 403, 404, 409].includes(error.status);
    if (command.state !== 'waiting' || isFinal) return undefined;
    const abort = new AbortController();
    const query = { mqttTopic: command.mqttTopic, waitMs: WAIT_MS, missingMax: MISSING_MAX };
    const poll = () =>
      get<Command>(withQuery(path`commands/${command.id}`, query), abort.signal).then(
        (latest) => setState({ command: latest }),
        (failure: Error) => abort.signal.aborted || setState({ command, error: failure }),
      );
    const timer = setTimeout(poll, error === undefined ? 0 : WAIT_MS);
    return () => {
      abort.abort();
      clearTimeout(timer);
    };
  }, [state]);
  return state;
}
