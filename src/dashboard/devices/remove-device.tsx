import { useState } from 'preact/hooks';
import type { DeviceItem } from '../../admin/mqtt/device-schemas.ts';
import type { DeviceResults } from '../../admin/security/device-logins.ts';
import { send } from '../api/client.ts';
import { link, navigate } from '../state/route.ts';
import { Input } from '../ui/controls.tsx';
import { Action } from '../ui/dialog.tsx';
import { FieldError } from '../ui/errors.ts';
import { Form } from '../ui/form.tsx';
import { formatWaiting } from './device.ts';
import { useHasDeviceLogins } from './logins.ts';

export function RemoveDevice({ device }: { device: DeviceItem }) {
  if (!useHasDeviceLogins()) return null;
  return <Action label="Remove device">{(close) => <RemoveForm device={device} onClose={close} />}</Action>;
}

function RemoveForm({ device, onClose }: { device: DeviceItem; onClose(): void }) {
  const name = device.clientId;
  const [typed, setTyped] = useState('');
  async function remove() {
    if (typed.trim() !== name)
      throw new FieldError('name', 'This is not the name of the device. Nothing was removed.');
    const response = await send<DeviceResults>('POST', 'device-logins:remove', {
      devices: [{ name }],
    });
    const { outcome } = response.results[0]!;
    if (outcome !== 'changed' && outcome !== 'unchanged')
      throw new Error(`The device was not removed: ${outcome}.`);
    onClose();
    navigate(link('devices', { logins: 'removed' }));
  }
  return (
    <Form submit="Remove" kind="danger" onSubmit={remove} onCancel={onClose}>
      <p>
        This locks <b>{name}</b> out at once, and drops {formatWaiting(device)}. Type its name to confirm.
      </p>
      <p>
        If this device was added in the dashboard, <b>the removal cannot be undone</b>, because no file has
        its password. The device would need a new one.
      </p>
      <Input label="Name" name="name" required value={typed} onChange={setTyped} />
      <p class="muted">
        Also run <code>polylog devices remove {name}</code> beside devices.csv, so that the removal can be
        repeated after a restore.
      </p>
    </Form>
  );
}
