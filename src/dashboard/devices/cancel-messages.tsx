import { useState } from 'preact/hooks';
import type { Cancellation } from '../../admin/mqtt/device-cancel.ts';
import type { DeviceItem } from '../../admin/mqtt/device-schemas.ts';
import { path, send } from '../api/client.ts';
import { Action } from '../ui/dialog.tsx';
import { Form } from '../ui/form.tsx';
import { formatWaiting } from './device.ts';

export function CancelMessages({ device }: { device: DeviceItem }) {
  return <Action label="Cancel messages">{(close) => <CancelForm device={device} onClose={close} />}</Action>;
}

function CancelForm({ device, onClose }: { device: DeviceItem; onClose(): void }) {
  const { clientId } = device;
  const [result, setResult] = useState<Cancellation>();
  const cancel = () =>
    send<Cancellation>('POST', path`mqtt/devices/${clientId}/messages:cancel`).then(setResult);
  return result === undefined ? (
    <Form submit="Drop messages" kind="danger" onCancel={onClose} onSubmit={cancel}>
      <p>
        This drops {formatWaiting(device)} of <b>{clientId}</b>, and any that arrive before you confirm. Its
        subscriptions are kept. A connected device that has any is disconnected first, which publishes its
        will.
      </p>
    </Form>
  ) : (
    <Form submit="Close" onSubmit={onClose}>
      <p role="status">
        Queued messages cancelled: {result.cancelled}. Already sent, and not acknowledged:{' '}
        {result.alreadySent}.
        {result.alreadySent > 0 && ' The device may still act on those. They are not sent again.'}
        {result.retained &&
          ` Retained, and not cancelled: ${result.retained}. To stop those, clear their retained messages.`}
      </p>
    </Form>
  );
}
