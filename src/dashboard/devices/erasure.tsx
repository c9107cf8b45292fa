// Erases a device's messages, and shows the progress.
import type { DeviceErasure, ErasurePlan } from '../../admin/devices/erasure-routes.ts';
import type { Page } from '../../admin/http/paging.ts';
import { query } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import { formatBytes, formatTime, plural } from '../format/numbers.ts';
import { withQuery } from '../state/route.ts';
import { Checkbox, Input, useFields } from '../ui/controls.tsx';
import { Action } from '../ui/dialog.tsx';
import { FieldError, toSentence } from '../ui/errors.ts';
import { Confirmation, Form } from '../ui/form.tsx';

export const PARTIAL_LABEL = 'Erase its known topics even if it has messages on others';

export function previewErasure(name: string, partial: boolean): Promise<ErasurePlan> {
  return query('POST', 'device-logins:erase', { devices: [{ name }], partial, confirm: false });
}

export function EraseDevice({ name }: { name: string }) {
  return <Action label="Erase messages">{(close) => <EraseForm name={name} close={close} />}</Action>;
}

function EraseForm({ name, close }: { name: string; close(): void }) {
  const [{ typed, partial }, bind] = useFields({ typed: '', partial: false });
  async function ask() {
    if (typed.trim() !== name) throw new FieldError('typed', 'This is not the name of the device.');
    const plan = await previewErasure(name, partial);
    const body = { devices: [{ name }], partial, confirm: true };
    return new Confirmation({
      label: 'Erase',
      growing: 'records',
      effect: <ErasureEffect {...plan} />,
      run: (commit) => commit('POST', 'device-logins:erase', body, { confirmed: plan.records }).then(close),
    });
  }
  return (
    <Form submit="Preview" onSubmit={ask} onCancel={close}>
      <p>
        Type the name of <b>{name}</b> to see what would be erased. The search takes up to 20 seconds.
      </p>
      <Input label="Name" required {...bind('typed')} />
      <Checkbox label={PARTIAL_LABEL} {...bind('partial')} />
    </Form>
  );
}

export function ErasureEffect({ records, isCountComplete, filters, notReached }: ErasurePlan) {
  return (
    <>
      <p>
        This erases {!isCountComplete && 'at least '}
        <b>{plural(records, 'record')}</b>, and the waiting, retained and delayed messages on{' '}
        <code>{filters.join(', ')}</code>. It cannot be undone.
      </p>
      <details>
        <summary>What remains</summary>
        <ul>
          {notReached.map((text) => (
            <li key={text}>{toSentence(text)}</li>
          ))}
        </ul>
      </details>
    </>
  );
}

/** The device's latest erasure, if it has had one. */
export function ErasureProgress({ name }: { name: string }) {
  const { data } = useApi<Page<DeviceErasure>>(withQuery('device-erasures', { search: name, limit: 1000 }));
  const erasure = data?.items.find((each) => each.name === name);
  if (erasure === undefined) return null;
  const { state, cutoffMs, doneAtMs, remainingBytes, obstacle, filters } = erasure;
  if (state === 'done')
    return (
      <div class="notice good" role="status">
        Its messages up to {formatTime(cutoffMs)} were erased at {formatTime(doneAtMs)}, on{' '}
        <code class="wrap">{filters.join(', ')}</code>. Other topics were not erased.
      </div>
    );
  return (
    <div class="notice warning" role="status">
      Its messages are being erased.
      {remainingBytes !== undefined && ` Left to search: ${formatBytes(remainingBytes)}.`}
      {obstacle !== undefined && ` Waiting: ${toSentence(obstacle)}`}
      <progress aria-label="Erasure" />
    </div>
  );
}
