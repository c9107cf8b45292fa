// Validates a partition's acknowledgement batches, and converts them for the queue.
import type { Acknowledgement, Outcome } from '../../port/index.ts';
import type { ShareAcknowledgeRequest } from '../messages/share-acknowledge.ts';

type Batches = ShareAcknowledgeRequest['topics'][number]['partitions'][number]['acknowledgementBatches'];

/** By acknowledge type. */
const OUTCOMES: readonly Outcome[] = ['gap', 'accept', 'release', 'reject', 'renew'];

/** Returns the broken rule if the batches are invalid. */
export function parseAcknowledgements(batches: Batches, mayRenew: boolean): Acknowledgement[] | string {
  const parsed: { firstOffset: number; lastOffset: number; outcome: Outcome }[] = [];
  let previousOffset = -1;
  for (const { firstOffset, lastOffset, acknowledgeTypes: types } of batches) {
    if (firstOffset <= previousOffset || lastOffset < firstOffset || !Number.isSafeInteger(lastOffset))
      return 'Acknowledgement batches must ascend without overlap.';
    if (types.length !== 1 && types.length !== lastOffset - firstOffset + 1)
      return 'An acknowledgement batch needs one type, or one per offset.';
    previousOffset = lastOffset;
    for (let index = 0; index < types.length; index++) {
      const outcome = OUTCOMES[types[index]!];
      if (outcome === undefined) return `Unknown acknowledge type ${types[index]}.`;
      if (outcome === 'renew' && !mayRenew) return 'RENEW requires IsRenewAck.';
      const endOffset = types.length === 1 ? lastOffset : firstOffset + index;
      if (index > 0 && types[index] === types[index - 1]) parsed.at(-1)!.lastOffset = endOffset;
      else parsed.push({ firstOffset: firstOffset + index, lastOffset: endOffset, outcome });
    }
  }
  return parsed;
}
