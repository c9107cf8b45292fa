import { useEffect, useRef } from 'preact/hooks';
import { newCommandId } from '../../admin/commands/command-id.ts';
import type { Recipients } from '../../admin/commands/group-routes.ts';
import type { CommandStatus } from '../../admin/commands/schemas.ts';
import { type Commit, type CommitOptions, send } from '../api/changes.ts';
import { get } from '../api/client.ts';
import { formatBytes, plural } from '../format/numbers.ts';
import { parseQuantity } from '../format/quantities.ts';
import { navigate, withQuery } from '../state/route.ts';
import { Input, TextArea, useFields } from '../ui/controls.tsx';
import { Action } from '../ui/dialog.tsx';
import { Confirmation, Form } from '../ui/form.tsx';
import { QuantityInput } from '../ui/quantity.tsx';
import { commandLink } from './command-result.tsx';

const DOUBT =
  'The command may have been stored. If you send it again within 10 minutes, it is stored only once.';
const UNCONFIRMED_KEY = 'polylog-unconfirmed-command';

/** Keeps the ID of a command until the user has seen it stored, even across a reload, so that a repetition has the same. */
function idOf(command: object): string {
  const text = JSON.stringify(command);
  const last = JSON.parse(sessionStorage.getItem(UNCONFIRMED_KEY) ?? '{}');
  const id = last.text === text ? String(last.id) : newCommandId(Date.now());
  sessionStorage.setItem(UNCONFIRMED_KEY, JSON.stringify({ text, id }));
  return id;
}

/** @param clientId without it, the form asks for the target */
export function SendCommand({ clientId }: { clientId?: string }) {
  return <Action label="Send command">{(close) => <SendForm clientId={clientId} onClose={close} />}</Action>;
}

function SendForm({ clientId, onClose }: { clientId: string | undefined; onClose(): void }) {
  const [fields, bind] = useFields({ to: clientId ?? '', subtopic: '', expirySeconds: '', payload: '' });
  const { payload, expirySeconds: expiry } = fields;
  const address = { to: clientId ?? fields.to.trim(), subtopic: fields.subtopic.trim() || undefined };
  const isOpen = useRef(true);
  useEffect(
    () => () => {
      isOpen.current = false;
    },
    [],
  );
  async function run(commit: Commit, limit: CommitOptions = {}) {
    const expirySeconds = expiry ? Math.ceil(parseQuantity('duration', expiry) / 1000) : undefined;
    const body = { id: idOf({ ...address, payload }), ...address, payload, expirySeconds, missingMax: 0 };
    const command = await commit<CommandStatus>('POST', 'commands', body, { doubt: DOUBT, ...limit });
    if (!isOpen.current) return;
    sessionStorage.removeItem(UNCONFIRMED_KEY);
    onClose();
    navigate(commandLink(command));
  }
  /** Enter in a field submits the form, perhaps before the payload was typed. */
  async function submit() {
    if (!address.to.startsWith('@') && payload !== '') return run(send);
    const { devices, mqttTopic } = await get<Recipients>(withQuery('command-recipients', address));
    const size = formatBytes(new TextEncoder().encode(payload).length);
    return new Confirmation({
      label: `Send to ${plural(devices, 'device')}`,
      effect: (
        <p>
          This sends {payload === '' ? <b>an empty command</b> : `a command of ${size}`} to{' '}
          <b>{plural(devices, 'device')}</b>, on <code>{mqttTopic}</code>. It cannot be recalled from a device
          that has it.
        </p>
      ),
      run: (commit) => run(commit, { confirmed: devices }),
    });
  }
  return (
    <Form submit="Send" onSubmit={submit} onCancel={onClose}>
      <div class="fields">
        {clientId === undefined && (
          <Input label="To" required placeholder="Device, @all or @GROUP" {...bind('to')} />
        )}
        <Input label="Subtopic" placeholder="None" {...bind('subtopic')} />
        <QuantityInput
          kind="duration"
          label="Expiry"
          placeholder="Default, or 10min"
          {...bind('expirySeconds')}
        />
      </div>
      <TextArea label="Payload" {...bind('payload')} />
    </Form>
  );
}
