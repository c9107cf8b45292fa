// Remembers the clients whose publishes the hub has recently given up. The protocol cannot tell them.
import type { Clock, InputLoss } from '../../../port/index.ts';
import { REASON } from '../../reason-codes.ts';
import { RecentClients } from '../../wire/limits/recent-clients.ts';

/** These rejections have problems of their own. */
const REPORTED_ELSEWHERE: readonly number[] = [REASON.NOT_AUTHORIZED, REASON.PAYLOAD_FORMAT_INVALID];
/** A message can quote a topic of 65,535 bytes. */
const REASON_LENGTH_MAX = 300;

export class InputLosses {
  readonly #losses: RecentClients<InputLoss>;

  constructor(clock: Clock) {
    this.#losses = new RecentClients(clock);
  }

  add(loss: InputLoss): void {
    const { count = 0, mayBeMore = false } = this.#losses.get(loss.clientId) ?? {};
    this.#losses.add(loss.clientId, {
      ...loss,
      count: loss.count + count,
      mayBeMore: loss.mayBeMore || mayBeMore,
    });
  }

  addRefused(
    { clientId, owner }: Pick<InputLoss, 'clientId' | 'owner'>,
    reasonCode: number,
    message: string,
    count: number,
  ): void {
    if (count > 0 && !REPORTED_ELSEWHERE.includes(reasonCode))
      this.add({
        clientId,
        owner,
        count,
        mayBeMore: false,
        cause: 'refused',
        reason: message.slice(0, REASON_LENGTH_MAX),
      });
  }

  /** Largest first. */
  recent(): InputLoss[] {
    const oldestFirst = this.#losses.list().reverse();
    return oldestFirst.map(([, loss]) => loss).sort((left, right) => right.count - left.count);
  }
}
