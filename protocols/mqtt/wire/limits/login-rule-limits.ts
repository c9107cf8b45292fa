// Limits the memory of the rules that the login service gives to clients. A connection or session keeps only their text.
import { FairShare } from '../../../../storage/base/fair-share.ts';
import type { Owner } from '../../../access/owners.ts';
import type { Principal } from '../../../port/index.ts';
import { MqttError } from '../../errors.ts';
import { REASON } from '../../reason-codes.ts';
import type { ConnectionBuffers } from './connection-buffers.ts';
import { stringBytes } from './strings.ts';

/** The string's header and the field that refers to it. */
const TEXT_OVERHEAD_BYTES = 64;

export function loginRuleBytes(principal: Principal | undefined): number {
  return principal?.loginRules === undefined ? 0 : TEXT_OVERHEAD_BYTES + stringBytes(principal.loginRules);
}

/** Counts the rules of connected clients. Those of stored sessions count towards the memory for sessions. */
export class LoginRuleLimits {
  readonly #memory: FairShare;

  constructor(bytesMax: number) {
    this.#memory = new FairShare(bytesMax);
  }

  /** Charges the principal's rules until its connection closes. @throws MqttError if they do not fit */
  admit(owner: Owner, principal: Principal, buffers: ConnectionBuffers): void {
    const bytes = loginRuleBytes(principal);
    if (bytes === 0) return;
    if (!buffers.tryCharge(this.#memory, owner, bytes))
      throw new MqttError(
        'connections',
        REASON.QUOTA_EXCEEDED,
        'Connection limit reached: memory for login rules',
      );
  }
}
