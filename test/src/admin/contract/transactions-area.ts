// Contract cases: transactions.
import type { TransactionView } from '../../../../protocols/port/index.ts';
import { type Area, invalidPaging, rejected } from './area.ts';

const STATES = [
  ['open', 'ongoing'],
  ['a/b:c ü', 'ongoing'],
  ['closed', 'empty'],
  ['ending', 'prepare-commit'],
  ['hidden', 'ongoing'],
] as const;

export const TRANSACTIONS: readonly TransactionView[] = STATES.map(([transactionalId, state]) => ({
  transactionalId,
  state,
  producerId: 4,
  producerEpoch: 1,
  timeoutMs: 60_000,
  startedAtMs: state === 'empty' ? -1 : 1_764_000_000_000,
  updatedAtMs: 1_764_000_000_000,
  partitions: [{ topic: 'a', partition: 0 }],
  groups: ['g'],
}));

const PATH = '/api/v1/transactions';

export const transactionsArea: Area = {
  routes: {
    [`GET ${PATH}`]: {
      valid: [PATH, `${PATH}?limit=1`, `${PATH}?search=OPEN`],
      invalid: invalidPaging(PATH),
    },
    [`GET ${PATH}/{transaction}`]: {
      valid: [`${PATH}/open`, `${PATH}/a%2Fb%3Ac%20%C3%BC`],
      invalid: [
        rejected(`${PATH}/none`, 404, 'not_found', 'transaction'),
        rejected(`${PATH}/hidden`, 403, 'forbidden'),
      ],
    },
    [`POST ${PATH}/{transaction}:abort`]: {
      valid: [`${PATH}/open:abort`, `${PATH}/a%2Fb%3Ac%20%C3%BC:abort`],
      invalid: [
        rejected(`${PATH}/none:abort`, 404, 'not_found', 'transaction'),
        rejected(`${PATH}/hidden:abort`, 403, 'forbidden'),
        rejected(`${PATH}/closed:abort`, 409, 'conflict', 'transaction'),
        rejected(`${PATH}/ending:abort`, 503, 'not_ready', 'transaction'),
      ],
    },
  },
};
