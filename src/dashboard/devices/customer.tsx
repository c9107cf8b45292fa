// Gives a device to a customer, moves it, or releases it.
import { useState } from 'preact/hooks';
import type { DeviceItem } from '../../admin/mqtt/device-schemas.ts';
import type { DeviceResult, DeviceResults } from '../../admin/security/device-logins.ts';
import type { Commit, CommitOptions } from '../api/changes.ts';
import { plural } from '../format/numbers.ts';
import { Confirm } from '../ui/confirm.tsx';
import { Checkbox, Input, Select, useFields } from '../ui/controls.tsx';
import { Action } from '../ui/dialog.tsx';
import { FieldError } from '../ui/errors.ts';
import { Confirmation, Form } from '../ui/form.tsx';
import { ErasureEffect, PARTIAL_LABEL, previewErasure } from './erasure.tsx';

const HISTORY_CHOICES = {
  '': 'Refuse if it has any',
  erase: 'Erase them',
  keep: 'Hand them over to this customer',
};

const HISTORY_KINDS = {
  records: 'has stored records',
  retained: 'has retained messages',
  delayed: 'has delayed messages',
  unknown: 'may have messages that the search did not reach',
};

const LEAVING = 'Its waiting and delayed commands are cancelled, and its retained commands are cleared.';

type Assigned = DeviceResult & Pick<DeviceResults, 'isBackedUp' | 'warning'>;

export function CustomerActions({ device }: { device: DeviceItem }) {
  const { clientId: name, customer } = device;
  return (
    <>
      <Action label={customer === undefined ? 'Assign customer' : 'Move'} title="Assign a customer">
        {(close) => <AssignForm device={device} close={close} />}
      </Action>
      {customer !== undefined && (
        <Confirm
          label="Release"
          title="Release from its customer"
          onConfirm={(commit) => assign(commit, name, { customer: null })}
          report={(result) => <Report customer={undefined} {...result} />}
        >
          <b>{customer}</b> loses access to <b>{name}</b> at once. {LEAVING}
        </Confirm>
      )}
    </>
  );
}

function AssignForm({ device, close }: { device: DeviceItem; close(): void }) {
  const { clientId: name, customer: former } = device;
  const [{ customer, history, partial }, bind] = useFields({ customer: '', history: '', partial: false });
  const [result, setResult] = useState<Assigned>();
  async function ask() {
    if (customer === former) throw new FieldError('customer', 'The device already has this customer.');
    const plan = history === 'erase' ? await previewErasure(name, partial) : undefined;
    const change = { customer, history: history || undefined, partial: plan && partial };
    return new Confirmation({
      label: plan ? 'Erase and assign' : `Assign to ${customer}`,
      growing: 'records',
      effect: (
        <>
          <p>
            The users of <b>{customer}</b> get access to <b>{name}</b>
            {history === 'keep' && <b>, with all its stored messages</b>}.
            {former !== undefined && ` The users of ${former} lose it. ${LEAVING}`}
          </p>
          {plan && <ErasureEffect {...plan} />}
        </>
      ),
      run: (commit) => assign(commit, name, change, plan && { confirmed: plan.records }).then(setResult),
    });
  }
  if (result !== undefined)
    return (
      <Form key="result" submit="Close" onSubmit={close}>
        <div class="stack" role="status">
          <Report customer={customer} {...result} />
        </div>
      </Form>
    );
  return (
    <Form submit="Preview" onSubmit={ask} onCancel={close}>
      <Input label="Customer" required {...bind('customer')} />
      <Select label="Its stored messages" options={HISTORY_CHOICES} {...bind('history')} />
      {history === 'erase' && <Checkbox label={PARTIAL_LABEL} {...bind('partial')} />}
    </Form>
  );
}

async function assign(
  commit: Commit,
  name: string,
  change: object,
  limit?: CommitOptions,
): Promise<Assigned> {
  const body = { devices: [{ name }], ...change };
  const { results, ...notes } = await commit<DeviceResults>('POST', 'device-logins:assign', body, limit);
  const result = results[0]!;
  const { outcome, history = 'unknown' } = result;
  if (outcome === 'has-history')
    throw new FieldError(
      'history',
      `Nothing was changed. The device ${HISTORY_KINDS[history]}, which the customer could read.`,
    );
  if (outcome === 'interrupted')
    throw new Error('The change was interrupted, and the device has no customer now. Repeat it.');
  if (outcome !== 'changed' && outcome !== 'unchanged') throw new Error(`Nothing was changed: ${outcome}.`);
  return { ...result, ...notes };
}

function Report(result: Assigned & { customer: string | undefined }) {
  const { name, customer, cancelled = 0, retainedCommands = [], erasedRecords, isBackedUp, warning } = result;
  return (
    <>
      <p>
        <b>{name}</b> now has {customer === undefined ? 'no customer' : `the customer ${customer}`}.
        {cancelled > 0 && ` Cancelled: ${plural(cancelled, 'command')}.`}
        {erasedRecords !== undefined &&
          ` The erasure of ${plural(erasedRecords, 'record')} has started. This page shows its progress.`}
      </p>
      {retainedCommands.length > 0 && <p>Cleared retained commands: {retainedCommands.join(', ')}.</p>}
      {warning !== undefined && <p class="notice warning">{warning}</p>}
      {isBackedUp === false && (
        <p class="notice warning">The backup target lacks this change so far, so a restore could undo it.</p>
      )}
    </>
  );
}
