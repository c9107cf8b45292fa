// AUTH (section 3.15). Enhanced authentication is not supported, so every AUTH packet closes the connection.

import type { PacketHandler } from '../client.ts';
import { MqttError, protocolError } from '../errors.ts';
import { AUTH_REASON, readAuth } from '../packets/auth.ts';
import { PACKET_TYPE } from '../packets/framing.ts';
import { REASON } from '../reason-codes.ts';

export const authHandler: PacketHandler = {
  type: PACKET_TYPE.AUTH,
  name: 'AUTH',
  handle(client, _firstByte, bytes, start, end) {
    const isMqtt5 = client.session.version === 5;
    if (isMqtt5 && readAuth(bytes, start, end) === AUTH_REASON.RE_AUTHENTICATE) {
      throw new MqttError(
        'authentication',
        REASON.BAD_AUTHENTICATION_METHOD,
        'Re-authentication is not supported',
      );
    }
    throw protocolError('AUTH without an authentication method in CONNECT [MQTT-4.12.0-6]');
  },
};
