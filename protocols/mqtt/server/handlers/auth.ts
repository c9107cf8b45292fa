// AUTH from a connected client (section 3.15), which starts or continues re-authentication.
import type { PacketHandler } from '../../client.ts';
import { protocolError } from '../../errors.ts';
import { readAuth } from '../../wire/packets/auth.ts';
import { PACKET_TYPE } from '../../wire/packets/framing.ts';

export const authHandler: PacketHandler = {
  type: PACKET_TYPE.AUTH,
  name: 'AUTH',
  handle(client, _firstByte, bytes, start, end) {
    if (client.session.version !== 5) throw protocolError('AUTH requires MQTT 5');
    client.authentication.reauthenticate(readAuth(bytes, start, end));
    return undefined;
  },
};
