import type { Cancellation } from '../../admin/mqtt/device-cancel.ts';
import type { DeviceItem } from '../../admin/mqtt/device-schemas.ts';
import { path } from '../api/client.ts';
import { formatCount, formatTime } from '../format/numbers.ts';
import { link } from '../state/route.ts';
import { Confirm } from '../ui/confirm.tsx';
import { formatWaiting, getDevice } from './device.ts';

export function CancelMessages({ clientId }: { clientId: string }) {
  return (
    <Confirm
      label="Cancel messages"
      submit="Drop messages"
      growing="ones"
      preview={() => getDevice(clientId)}
      onConfirm={(commit, { queued: confirmed }) =>
        commit<Cancellation>('POST', path`mqtt/devices/${clientId}/messages:cancel`, undefined, { confirmed })
      }
      report={({ cancelled, alreadySent, retained, delayed }) => (
        <>
          <p>
            Queued messages cancelled: {cancelled}. Already sent, and not acknowledged: {alreadySent}.
            {alreadySent > 0 && ' The device may still act on those. They are not sent again.'}
            {retained &&
              ` Retained, and not cancelled: ${retained}. To stop those, clear their retained messages.`}
          </p>
          {delayed && <Delayed {...delayed} />}
        </>
      )}
    >
      {(device: DeviceItem) => (
        <p>
          This drops {formatWaiting(device)} of <b>{clientId}</b>. Its subscriptions are kept. A connected
          device that has any is disconnected first, which publishes its will. Retained and delayed messages
          are not cancelled.
        </p>
      )}
    </Confirm>
  );
}

function Delayed({ count, isComplete, items }: NonNullable<Cancellation['delayed']>) {
  const amount = isComplete ? formatCount(count) : count > 0 ? `at least ${formatCount(count)}` : 'unknown';
  return (
    <div class="notice warning">
      Delayed, and not cancelled: {amount}. They arrive when they are due, unless you cancel them under{' '}
      <a href={link('delayed')}>Delayed</a>.
      <ul>
        {items.map(({ id, mqttTopic, dueMs }) => (
          <li key={id} class="wrap">
            <code>{mqttTopic}</code> at {formatTime(dueMs)}
          </li>
        ))}
      </ul>
    </div>
  );
}
