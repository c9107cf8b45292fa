import { useState } from 'preact/hooks';
import type { DeviceResult, DeviceResults } from '../../admin/security/device-logins.ts';
import { type Commit, send } from '../api/changes.ts';
import { formatBytes, plural } from '../format/numbers.ts';
import { link, navigate } from '../state/route.ts';
import { Input, Select } from '../ui/controls.tsx';
import { Action } from '../ui/dialog.tsx';
import { FieldError } from '../ui/errors.ts';
import { Confirmation, Form } from '../ui/form.tsx';
import { Facts } from '../ui/layout.tsx';
import { useHasDeviceLogins } from './logins.ts';

const EXISTS = 'This device exists already. Its password is unchanged.';
const REFUSALS: Readonly<Record<string, string>> = {
  invalid:
    'A name starts with a letter or digit, and contains only those and _ . : @ -. It must not start with "backend".',
  removed: 'A device with this name was removed. Its name stays blocked until polylog devices unblock.',
  'not-a-device': 'A user that is not a device has this name.',
  'other-password': EXISTS,
  'no-password': EXISTS,
  changing: EXISTS,
};

function describeShortage({ setting, used, needed }: NonNullable<DeviceResult['shortage']>): string {
  const value = setting === 'mqtt.sessions_max' ? Math.floor(used + needed) : formatBytes(used + needed);
  return `The hub has no room for this device's commands. Raise ${setting} above ${value}, and restart the hub.`;
}

const CHOICES = {
  '': 'Choose…',
  delete: 'Another device: start with nothing',
  keep: 'The same device: keep everything',
};

export function AddDevice() {
  if (!useHasDeviceLogins()) return null;
  return (
    <Action label="Add device" kind="primary">
      {(close) => <AddForm onClose={close} />}
    </Action>
  );
}

function AddForm({ onClose }: { onClose(): void }) {
  const [name, setName] = useState('');
  const [added, setAdded] = useState<DeviceResult>();
  const [leftovers, setLeftovers] = useState<DeviceResult['leftovers']>();
  const [choice, setChoice] = useState('');
  /** A choice applies only to the name for which it was offered. */
  function rename(text: string) {
    setName(text);
    setLeftovers(undefined);
    setChoice('');
  }
  function submit() {
    if (leftovers !== undefined && choice === '')
      throw new FieldError('leftovers', 'Choose which device gets this name.');
    if (choice !== 'delete') return add(send);
    const effect = <p>This deletes what the earlier device has left. It cannot be undone.</p>;
    return new Confirmation({ label: 'Delete and add', effect, run: add });
  }
  async function add(commit: Commit) {
    const {
      results: [result],
    } = await commit<DeviceResults>('POST', 'device-logins:add', {
      devices: [{ name: name.trim() }],
      ...(choice !== '' && { leftovers: choice }),
    });
    const { outcome } = result!;
    if (outcome === 'has-leftovers') return setLeftovers(result!.leftovers);
    if (outcome === 'no-room') throw new FieldError('name', describeShortage(result!.shortage!));
    if (outcome !== 'changed')
      throw new FieldError('name', REFUSALS[outcome] ?? `The device was not added: ${outcome}.`);
    setAdded(result);
  }
  if (added === undefined)
    return (
      <Form submit="Add" onSubmit={submit} onCancel={onClose}>
        <Input label="Name" name="name" required value={name} onChange={rename} />
        {leftovers && (
          <>
            <div class="notice" role="alert">
              A removed device had this name. It has left {plural(leftovers.retained, 'retained message')},{' '}
              {plural(leftovers.lastValues, 'last value')} and {plural(leftovers.rules, 'allow rule')}.
            </div>
            <Select
              name="leftovers"
              label="This name is for"
              value={choice}
              onChange={setChoice}
              options={CHOICES}
            />
          </>
        )}
      </Form>
    );
  const showSettings = () => {
    onClose();
    navigate(link('devices', { id: added.name }));
  };
  return (
    <Form submit="Show its settings" onSubmit={showSettings}>
      <p role="status">Copy the password now. It cannot be shown again, and it is not in devices.csv.</p>
      <Facts
        rows={[
          ['Client ID', added.name],
          ['User name', added.name],
        ]}
      />
      <pre>{added.password}</pre>
      {added.sessionError !== undefined && (
        <div class="notice bad">Commands do not wait for this device: {added.sessionError}</div>
      )}
    </Form>
  );
}
