// DISCONNECT from a client (section 3.14).
import type { PacketHandler } from '../../client.ts';
import { protocolError } from '../../errors.ts';
import { isFailure, REASON } from '../../reason-codes.ts';
import { grantedExpirySeconds } from '../../sessions/persistence/session-rules.ts';
import { readDisconnect } from '../../wire/packets/disconnect.ts';
import { PACKET_TYPE } from '../../wire/packets/framing.ts';

export const disconnectHandler: PacketHandler = {
  type: PACKET_TYPE.DISCONNECT,
  name: 'DISCONNECT',
  handle(client, _firstByte, bytes, start, end) {
    const packet = readDisconnect(bytes, start, end, client.session.version);
    const { sessionExpirySeconds } = packet;
    if ((sessionExpirySeconds ?? 0) > 0 && !client.sessionExpiryRequested) {
      throw protocolError(
        'DISCONNECT cannot set a session expiry if it was 0 in CONNECT (section 3.14.2.2.2)',
      );
    }
    const { durable, commands } = client.session;
    if (durable !== undefined && !commands?.isTransient && sessionExpirySeconds !== undefined) {
      durable.expirySeconds = grantedExpirySeconds(sessionExpirySeconds, client.context.options);
    }
    client.session.queues?.onDisconnect(isFailure(packet.reasonCode) ? 'abrupt' : 'orderly');
    if (!isFailure(packet.reasonCode)) commands?.onDisconnect();
    // Only reason code 0x00 discards the will [MQTT-3.14.4-3].
    client.handleDisconnect(packet.reasonCode !== REASON.SUCCESS);
    return undefined;
  },
};
