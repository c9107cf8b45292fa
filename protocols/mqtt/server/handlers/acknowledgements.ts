// PUBACK, PUBREC, PUBREL and PUBCOMP from a client (sections 3.4 to 3.7).
import type { PacketHandler } from '../../client.ts';
import type { Session } from '../../sessions/live/session.ts';
import { readAcknowledgement } from '../../wire/packets/acknowledgement.ts';
import { PACKET_TYPE } from '../../wire/packets/framing.ts';

// Reused from packet to packet.
const fields = { packetId: 0, reasonCode: 0 };

export const pubackHandler = createAckHandler(PACKET_TYPE.PUBACK, 'PUBACK', (session) =>
  session.puback(fields.packetId, fields.reasonCode),
);

export const pubrecHandler = createAckHandler(PACKET_TYPE.PUBREC, 'PUBREC', (session) =>
  session.pubrec(fields.packetId, fields.reasonCode),
);

export const pubrelHandler = createAckHandler(PACKET_TYPE.PUBREL, 'PUBREL', (session) =>
  session.pubrel(fields.packetId),
);

export const pubcompHandler = createAckHandler(PACKET_TYPE.PUBCOMP, 'PUBCOMP', (session) =>
  session.pubcomp(fields.packetId),
);

function createAckHandler(type: number, name: string, applyAck: (session: Session) => void): PacketHandler {
  return {
    type,
    name,
    handle({ session }, _firstByte, bytes, start, end) {
      readAcknowledgement(fields, type, bytes, start, end, session.version);
      applyAck(session);
      return undefined;
    },
  };
}
