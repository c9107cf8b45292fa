// AlterClientQuotas (key 49).

import { array, boolean, float64, int16, int32, string } from '../wire/fields.ts';
import { type MessageInput, type MessageValue, message } from '../wire/message.ts';

export const AlterClientQuotasRequest = message(
  'AlterClientQuotasRequest',
  { versions: [0, 1], flexible: 1 },
  {
    entries: array({
      entity: array({ entityType: string(), entityName: string({ nullable: '0+' }) }),
      ops: array({ key: string(), value: float64(), remove: boolean() }),
    }),
    validateOnly: boolean(),
  },
);
export type AlterClientQuotasRequest = MessageValue<typeof AlterClientQuotasRequest>;

export const AlterClientQuotasResponse = message(
  'AlterClientQuotasResponse',
  { versions: [0, 1], flexible: 1 },
  {
    throttleTimeMs: int32({ default: 0 }),
    entries: array({
      errorCode: int16(),
      errorMessage: string({ nullable: '0+', default: null }),
      entity: array({ entityType: string(), entityName: string({ nullable: '0+' }) }),
    }),
  },
);
export type AlterClientQuotasResponse = MessageInput<typeof AlterClientQuotasResponse>;
