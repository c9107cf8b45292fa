import { useMemo } from 'preact/hooks';
import { newCommandId } from '../../admin/commands/command-id.ts';
import type { Recipients } from '../../admin/commands/group-routes.ts';
import type { CommandStatus } from '../../admin/commands/schemas.ts';
import { get, send } from '../api/client.ts';
import { formatBytes, plural } from '../format/numbers.ts';
import { parseQuantity } from '../format/quantities.ts';
import { navigate, withQuery } from '../state/route.ts';
import { Input, TextArea, useFields } from '../ui/controls.tsx';
import { Action } from '../ui/dialog.tsx';
import { Confirmation, Form } from '../ui/form.tsx';
import { QuantityInput } from '../ui/quantity.tsx';
import { commandLink } from './command-result.tsx';

/** @param clientId without it, the form asks for the target */
export function SendCommand({ clientId }: { clientId?: string }) {
  return <Action label="Send command">{(close) => <SendForm clientId={clientId} onClose={close} />}</Action>;
}

function SendForm({ clientId, onClose }: { clientId: string | undefined; onClose(): void }) {
  const [fields, bind] = useFields({ to: clientId ?? '', subtopic: '', expirySeconds: '', payload: '' });
  const { payload, expirySeconds: expiry } = fields;
  const address = { to: clientId ?? fields.to.trim(), subtopic: fields.subtopic.trim() || undefined };
  // Submitting the form again after an error must not send the command twice.
  const id = useMemo(() => newCommandId(Date.now()), [payload]);
  async function run() {
    const expirySeconds = expiry ? Math.ceil(parseQuantity('duration', expiry) / 1000) : undefined;
    const body = { id, ...address, payload, expirySeconds, missingMax: 0 };
    const command = await send<CommandStatus>('POST', 'commands', body);
    onClose();
    navigate(commandLink(command));
  }
  /** Enter in a field submits the form, perhaps before the payload was typed. */
  async function submit() {
    if (!address.to.startsWith('@') && payload !== '') return run();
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
      run,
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
