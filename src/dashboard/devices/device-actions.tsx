import type { DeviceDetail } from '../../admin/mqtt/device-schemas.ts';
import type { Commit } from '../api/changes.ts';
import { path } from '../api/client.ts';
import { plural } from '../format/numbers.ts';
import { link, navigate } from '../state/route.ts';
import { Confirm } from '../ui/confirm.tsx';
import { CancelMessages } from './cancel-messages.tsx';
import { CustomerActions } from './customer.tsx';
import { formatWaiting, getDevice } from './device.ts';
import { EraseDevice } from './erasure.tsx';
import { useHasDeviceLogins } from './logins.ts';
import { RemoveDevice } from './remove-device.tsx';
import { SendCommand } from './send-command.tsx';

const contentsOf = (device: DeviceDetail): string =>
  `${plural(device.subscriptions.length, 'subscription')} and ${formatWaiting(device)}`;

export function DeviceActions({ device }: { device: DeviceDetail }) {
  const { clientId, connected, persistent, addedAtMs, will } = device;
  const isAdmin = useHasDeviceLogins();
  async function deleteSession(commit: Commit, { queued: confirmed }: DeviceDetail) {
    await commit('DELETE', path`mqtt/sessions/${clientId}`, undefined, { confirmed });
    navigate(link('devices'));
  }
  return (
    <>
      {device.removedAtMs === undefined && <SendCommand clientId={clientId} />}
      {connected && (
        <Confirm
          label="Disconnect"
          title="Disconnect device"
          onConfirm={(commit) => commit('DELETE', path`mqtt/clients/${clientId}`)}
        >
          This closes the connection of <b>{clientId}</b>, which may reconnect. Its session, with{' '}
          {contentsOf(device)}, {persistent ? 'is kept' : 'ends'}.
          {will && ` Its will is published to ${will.topic}.`}
        </Confirm>
      )}
      {persistent && <CancelMessages clientId={clientId} />}
      {persistent && (
        <Confirm
          label="Delete session"
          growing="messages"
          preview={() => getDevice(clientId)}
          onConfirm={deleteSession}
        >
          {(current: DeviceDetail) => (
            <p>
              This deletes {contentsOf(current)} of <b>{clientId}</b>
              {current.connected && ', and disconnects it'}. It cannot be undone.
            </p>
          )}
        </Confirm>
      )}
      {isAdmin && addedAtMs !== undefined && <CustomerActions device={device} />}
      {isAdmin && <EraseDevice name={clientId} />}
      {addedAtMs !== undefined && <RemoveDevice name={clientId} />}
    </>
  );
}
