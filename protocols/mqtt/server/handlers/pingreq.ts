// PINGREQ (section 3.12).
import type { PacketHandler } from '../../client.ts';
import { malformed } from '../../errors.ts';
import { PINGRESP } from '../../wire/packets/cold-packets.ts';
import { PACKET_TYPE } from '../../wire/packets/framing.ts';
import { answerAfterCommands } from '../pacing/commands-before-pingresp.ts';

export const pingreqHandler: PacketHandler = {
  type: PACKET_TYPE.PINGREQ,
  name: 'PINGREQ',
  handle(client, _firstByte, _bytes, start, end) {
    if (start !== end) throw malformed('PINGREQ must not have a body');
    client.context.counters.sent[PACKET_TYPE.PINGRESP]!++;
    if (!answerAfterCommands(client)) client.output.write(PINGRESP);
    return undefined;
  },
};
