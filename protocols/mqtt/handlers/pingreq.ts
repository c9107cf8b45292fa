// PINGREQ (section 3.12).
import type { PacketHandler } from '../client.ts';
import { malformed } from '../errors.ts';
import { PINGRESP } from '../packets/cold-packets.ts';
import { PACKET_TYPE } from '../packets/framing.ts';

export const pingreqHandler: PacketHandler = {
  type: PACKET_TYPE.PINGREQ,
  name: 'PINGREQ',
  handle({ output, context }, _firstByte, _bytes, start, end) {
    if (start !== end) throw malformed('PINGREQ must not have a body');
    context.counters.sent[PACKET_TYPE.PINGRESP]!++;
    output.write(PINGRESP);
    return undefined;
  },
};
