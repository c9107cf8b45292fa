import { useState } from 'preact/hooks';
import type { DeviceItem } from '../../admin/mqtt/device-schemas.ts';
import type { DeviceResults } from '../../admin/security/device-logins.ts';
import type { Commit } from '../api/changes.ts';
import { link, navigate } from '../state/route.ts';
import { ConfirmForm } from '../ui/confirm.tsx';
import { Input } from '../ui/controls.tsx';
import { Action, type ActionProps } from '../ui/dialog.tsx';
import { FieldError } from '../ui/errors.ts';
import { formatWaiting, getDevice } from './device.ts';
import { useHasDeviceLogins } from './logins.ts';

export function RemoveDevice({ name, ...button }: { name: string } & Partial<ActionProps>) {
  if (!useHasDeviceLogins()) return null;
  return (
    <Action label="Remove device" title="Remove device" {...button}>
      {(close) => <RemoveForm name={name} close={close} />}
    </Action>
  );
}

function RemoveForm({ name, close }: { name: string; close(): void }) {
  const [typed, setTyped] = useState('');
  async function remove(commit: Commit, device: DeviceItem | undefined) {
    if (typed.trim() !== name)
      throw new FieldError('name', 'This is not the name of the device. Nothing was removed.');
    const body = { devices: [{ name }] };
    const limit = device && { confirmed: device.queued };
    const { results } = await commit<DeviceResults>('POST', 'device-logins:remove', body, limit);
    const { outcome } = results[0]!;
    if (outcome !== 'changed' && outcome !== 'unchanged')
      throw new Error(`The device was not removed: ${outcome}.`);
    navigate(link('devices', { logins: 'removed' }));
  }
  return (
    <ConfirmForm
      submit="Remove"
      growing="messages"
      // A session that cannot be read must not keep a stolen device admitted.
      preview={() => getDevice(name).catch(() => undefined)}
      onConfirm={remove}
      close={close}
    >
      {(device: DeviceItem | undefined) => (
        <>
          <p>
            This locks <b>{name}</b> out at once, and drops{' '}
            {device ? formatWaiting(device) : 'all its waiting messages'}. Its retained and delayed commands
            are kept. Its name stays blocked. Type it to confirm.
          </p>
          <p>
            If this device was added in the dashboard, <b>the removal cannot be undone</b>, because no file
            has its password. The device would need a new one.
          </p>
          <Input label="Name" name="name" required value={typed} onChange={setTyped} />
          <p class="muted">
            Also run <code>polylog devices remove {name}</code> beside devices.csv, so that the removal can be
            repeated after a restore.
          </p>
        </>
      )}
    </ConfirmForm>
  );
}
