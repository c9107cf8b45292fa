// The connection that holds a client ID in a cluster. The record exists from before CONNACK until the connection ends.
import type { PeerIdentity, Principal } from '../../../port/index.ts';
import { openRecord } from './log-positions.ts';
import { RecordWriter } from './record-bytes.ts';

const HOLDER_VERSION = 1;
const FLAG = { RESUMED: 1, IN_PROCESS: 2, LOGIN_SERVICE: 4 } as const;

export interface Holder extends PeerIdentity {
  /** Unique per connection. It is the fencing token of the session's writes, and the ID of the will record. */
  readonly connectionId: string;
  /** The Session Present flag, kept for a repeated request. */
  readonly isResumed: boolean;
  /** Only the presence of `loginRules` is stored. It shows that the login service has verified the client. */
  readonly user: Pick<Principal, 'name' | 'inProcess' | 'loginRules'>;
  /** Absent if the record ends before it. */
  readonly origin?: HolderOrigin | undefined;
}

interface HolderOrigin {
  readonly connectedAtMs: number;
  readonly address: string;
  readonly listener: string;
  /** Empty if unknown. */
  readonly protocol: string;
}

export function encodeHolder({ nodeId, brokerEpoch, connectionId, isResumed, user, origin }: Holder): Buffer {
  const writer = new RecordWriter();
  writer.byte(HOLDER_VERSION);
  writer.byte(
    (isResumed ? FLAG.RESUMED : 0) |
      (user.inProcess ? FLAG.IN_PROCESS : 0) |
      (user.loginRules === undefined ? 0 : FLAG.LOGIN_SERVICE),
  );
  writer.integer(nodeId);
  writer.integer(brokerEpoch);
  writer.string(connectionId);
  writer.string(user.name);
  if (origin !== undefined) {
    writer.integer(origin.connectedAtMs);
    for (const text of [origin.address, origin.listener, origin.protocol]) writer.string(text);
  }
  return writer.finish();
}

export function decodeHolder(value: Buffer): Holder {
  const { parser } = openRecord(value, HOLDER_VERSION);
  const flags = parser.byte();
  return {
    nodeId: parser.integer(),
    brokerEpoch: parser.integer(),
    connectionId: parser.string(),
    isResumed: (flags & FLAG.RESUMED) !== 0,
    user: {
      name: parser.string(),
      inProcess: (flags & FLAG.IN_PROCESS) !== 0,
      ...((flags & FLAG.LOGIN_SERVICE) !== 0 && { loginRules: '[]' }),
    },
    ...(parser.remaining > 0 && {
      origin: {
        connectedAtMs: parser.integer(),
        address: parser.string(),
        listener: parser.string(),
        protocol: parser.string(),
      },
    }),
  };
}
