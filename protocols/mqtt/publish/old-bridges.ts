// Recognises the bridge of a release before 0.6.0. It skips a message that the hub keeps leaving unanswered, but retries
// without limit after DISCONNECT 0x89. Its client ID is configurable, so its CONNECT and its loop marker identify it.
import { VIA_PROPERTY } from '../../mapping/bridge-names.ts';
import type { ConnectPacket } from '../packets/connect.ts';
import { publishBounds, readPublish } from '../packets/publish.ts';
import type { InboundPublish } from './waiting-publishes.ts';

/** Later bridges state Request Problem Information, and no bridge has a will. */
export function mayBeOldBridge({ version, wantsProblemInformation, will }: ConnectPacket): boolean {
  return version === 5 && wantsProblemInformation === undefined && will === undefined;
}

/** The publish must use MQTT 5. */
export function hasLoopMarker({ firstByte, bytes, start, end }: InboundPublish): boolean {
  const bounds = publishBounds();
  readPublish(bounds, firstByte, bytes, start, end, 5);
  return bytes.subarray(bounds.propertiesStart, bounds.propertiesEnd).includes(VIA_PROPERTY);
}
