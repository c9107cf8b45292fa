// The bridge's state on the remote broker, in the form of Mosquitto's `notifications`: a retained `1` while it is
// connected, and a retained `0` from its will.
import type { IConnectPacket } from 'mqtt-packet';
import { withDeadline } from '../../../storage/base/timeout.ts';
import type { BridgeOptions, Hub } from '../../port/index.ts';
import { describeReason, isFailure } from '../reason-codes.ts';
import type { QoS } from '../wire/packets/publish.ts';
import type { Crossing } from './crossing.ts';
import type { Exchanges } from './exchanges.ts';
import type { RemoteConnection } from './remote-connection.ts';

interface Announcement {
  readonly hub: Hub;
  readonly bridge: BridgeOptions;
  readonly crossing: Crossing;
  readonly remote: RemoteConnection;
  readonly exchanges: Exchanges;
  readonly qosMax: QoS;
}

export function stateWill({ stateTopic, qos }: BridgeOptions): IConnectPacket['will'] {
  if (stateTopic === undefined) return undefined;
  return { topic: stateTopic, payload: Buffer.from('0'), qos: qos === 0 ? 0 : 1, retain: true };
}

/**
 * Resolves at the broker's first answer. A refusal does not hold up other messages, and the state is then repeated for
 * as long as the connection lasts. Rejects if that ends first.
 */
export async function announceState({
  hub,
  bridge,
  crossing,
  remote,
  exchanges,
  qosMax,
}: Announcement): Promise<void> {
  const topic = bridge.stateTopic;
  if (topic === undefined) return;
  const message = {
    topic,
    payload: Buffer.from('1'),
    qos: qosMax === 0 ? 0 : 1,
    retain: true,
    properties: [],
  } as const;
  const send = () => remote.publishOwn(message, (packetId) => exchanges.isSending(packetId));
  const repeat = async (): Promise<void> => {
    do await withDeadline(hub.clock, bridge.reconnectDelayMaxMs, remote.ended);
    while (isFailure(await send()));
  };
  const code = await send();
  if (!isFailure(code)) return;
  crossing.noteRefusal(message, describeReason(code));
  repeat().catch(remote.fail);
}
