// Limits wills by the memory that they take while their clients are connected, and by the producer quotas. A will is
// stored at CONNECT, so its bytes are charged then. It is charged again, as a message, if it is published.
import { FairShare } from '../../../../storage/base/fair-share.ts';
import { delay } from '../../../../storage/base/timeout.ts';
import { ownerOf } from '../../../access/owners.ts';
import { chargeProducer, PRODUCER_QUOTAS } from '../../../access/quota-wait.ts';
import type { Hub, Principal } from '../../../port/index.ts';
import { MqttError } from '../../errors.ts';
import type { MqttOptions } from '../../options.ts';
import { REASON } from '../../reason-codes.ts';
import type { WillPacket } from '../packets/connect.ts';
import type { ConnectionBuffers } from './connection-buffers.ts';

/** A small will does not wait for the quota, so that a fleet that publishes at its full rate can still reconnect. */
const SMALL_WILL_BYTES_MAX = 1024;
/** Beyond this debt even a small will is refused, as a temporary refusal, so that the fleet keeps reconnecting. */
const DEBT_MS_MAX = 10_000;

export class WillLimits {
  readonly #hub: Hub;
  readonly #options: Pick<MqttOptions, 'connectTimeoutMs'>;
  readonly #memory: FairShare;

  constructor(hub: Hub, options: Pick<MqttOptions, 'connectTimeoutMs' | 'willBytesTotalMax'>) {
    this.#hub = hub;
    this.#options = options;
    this.#memory = new FairShare(options.willBytesTotalMax);
  }

  /**
   * Admits a will until its connection closes. Returns a promise if CONNECT must wait for the quota.
   * @throws MqttError if the will is refused
   */
  admit(principal: Principal, will: WillPacket, buffers: ConnectionBuffers): undefined | Promise<void> {
    const { access, quotas, clock } = this.#hub;
    const owner = ownerOf(access, principal);
    const bytes = willBytes(will);
    if (!buffers.tryCharge(this.#memory, owner, bytes)) throw refusal('Will limit reached: memory for wills');
    if (!quotas.active) return undefined;
    const meter = quotas.meter(principal, principal.clientId ?? '');
    const delayMs = meter.throttle(PRODUCER_QUOTAS);
    const isSmall = bytes <= SMALL_WILL_BYTES_MAX;
    const isInDebt = delayMs > (isSmall ? DEBT_MS_MAX : this.#options.connectTimeoutMs / 4);
    // The end of an upload can leave a device in debt for minutes, in which it must still get its commands.
    if (isInDebt && !meter.hasCredit(PRODUCER_QUOTAS)) {
      const message = `The will exceeds a producer quota; retry in ${Math.ceil(delayMs / 1000)} s`;
      throw isSmall ? new MqttError('will', REASON.SERVER_BUSY, message) : refusal(message);
    }
    chargeProducer(meter, bytes, 0);
    return isSmall || isInDebt || delayMs === 0 ? undefined : delay(clock, delayMs);
  }
}

/** A will is never delayed or dropped for a quota. Its debt delays the user's next publishes and wills. */
export function chargePublishedWill({ quotas }: Hub, principal: Principal, will: WillPacket): void {
  if (quotas.active) chargeProducer(quotas.meter(principal, principal.clientId ?? ''), willBytes(will), 1);
}

function willBytes({ topic, payload, bytes }: WillPacket): number {
  return Buffer.byteLength(topic) + payload.length + bytes.length;
}

function refusal(message: string): MqttError {
  return new MqttError('will', REASON.QUOTA_EXCEEDED, message);
}
