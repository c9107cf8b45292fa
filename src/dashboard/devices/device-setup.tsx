// The settings that an added device's firmware needs.

import type { DeviceDetail, DeviceItem } from '../../admin/mqtt/device-schemas.ts';
import { useEndpoint } from '../api/endpoints.ts';
import { mosquittoLine, shellWord } from '../format/command-lines.ts';
import { CaDownload } from '../ui/ca-download.tsx';
import { Card, Facts } from '../ui/layout.tsx';
import { TextBlock } from '../ui/text-block.tsx';
import { formatWaiting } from './device.ts';

type DeviceTopics = NonNullable<DeviceDetail['topics']>;

export function DeviceSetup({ device, topics }: { device: DeviceItem; topics: DeviceTopics }) {
  const name = device.clientId;
  const endpoint = useEndpoint('mqtt');
  if (endpoint === undefined) return null;
  const { host, port, tls, caCertificate } = endpoint;
  const list = (filters: string[]) => (filters.length === 0 ? undefined : <code>{filters.join(', ')}</code>);
  const trust = caCertificate
    ? 'On. The device must trust ca.pem'
    : "On. The device must trust the CA of the hub's certificate";
  // A clean start would discard the commands that wait for the device.
  const session = `-i ${shellWord(name)} -c`;
  const topic = [...topics.readings, ...topics.status][0]?.replace(/\/#$/, '').replaceAll('+', 'test');
  const subscriptions = topics.commands.map((filter) => `-t ${shellWord(filter)}`).join(' ');
  return (
    <Card title="Connect this device" actions={caCertificate && <CaDownload pem={caCertificate} />}>
      <Facts
        rows={[
          ['Host', host],
          ['Port', port],
          ['TLS', tls ? trust : 'Off'],
          ['Client ID and user', name],
          ['Password', 'Shown once, when the device was added'],
          ['Publishes readings to', list(topics.readings)],
          ['Publishes its status to', list(topics.status)],
          ['Subscribes at QoS 1 to', list(topics.commands)],
        ]}
      />
      <p class="muted">
        If the password is lost, run this beside devices.csv, which then has the new one. The old password
        ends at once.
      </p>
      <TextBlock>polylog devices passwd {shellWord(name)} --replace --old-until now</TextBlock>
      <p class="muted">
        To try the login, replace PASSWORD. These commands act as the device.
        {device.connected && <b> They disconnect it.</b>}
        {device.queued > 0 && <b> They take its {formatWaiting(device)}, which it then never gets.</b>}
      </p>
      {topic !== undefined && (
        <TextBlock>
          {mosquittoLine(
            'mosquitto_pub',
            endpoint,
            name,
            `${session} -t ${shellWord(topic)} -m '{"test":1}'`,
          )}
        </TextBlock>
      )}
      {subscriptions && (
        <TextBlock>
          {mosquittoLine('mosquitto_sub', endpoint, name, `${session} -v ${subscriptions}`)}
        </TextBlock>
      )}
    </Card>
  );
}
