import type { DeviceDetail } from '../../admin/mqtt/device-schemas.ts';
import { path, send } from '../api/client.ts';
import { plural } from '../format/numbers.ts';
import { link, navigate } from '../state/route.ts';
import { Confirm } from '../ui/dialog.tsx';
import { CancelMessages } from './cancel-messages.tsx';
import { formatWaiting } from './device.ts';
import { RemoveDevice } from './remove-device.tsx';
import { SendCommand } from './send-command.tsx';

export function DeviceActions({ device }: { device: DeviceDetail }) {
  const { clientId, connected, persistent, addedAtMs, subscriptions, will } = device;
  const contents = `${plural(subscriptions.length, 'subscription')} and ${formatWaiting(device)}`;
  const deleteSession = () =>
    send('DELETE', path`mqtt/sessions/${clientId}`).then(() => navigate(link('devices')));
  return (
    <>
      <SendCommand clientId={clientId} />
      {connected && (
        <Confirm
          label="Disconnect"
          title="Disconnect device"
          onConfirm={() => send('DELETE', path`mqtt/clients/${clientId}`)}
        >
          This closes the connection of <b>{clientId}</b>, which may reconnect. Its session, with {contents},{' '}
          {persistent ? 'is kept' : 'ends'}.{will && ` Its will is published to ${will.topic}.`}
        </Confirm>
      )}
      {persistent && <CancelMessages device={device} />}
      {persistent && (
        <Confirm label="Delete session" onConfirm={deleteSession}>
          This deletes {contents} of <b>{clientId}</b>
          {connected && ', and disconnects it'}. It cannot be undone.
        </Confirm>
      )}
      {addedAtMs !== undefined && <RemoveDevice device={device} />}
    </>
  );
}
