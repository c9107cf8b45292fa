// DescribeClientQuotas (key 48).

import { array, boolean, float64, int8, int16, int32, string } from '../wire/fields.ts';
import { type MessageInput, type MessageValue, message } from '../wire/message.ts';

export const DescribeClientQuotasRequest = message(
  'DescribeClientQuotasRequest',
  { versions: [0, 1], flexible: 1 },
  {
    components: array({ entityType: string(), matchType: int8(), match: string({ nullable: '0+' }) }),
    strict: boolean(),
  },
);
export type DescribeClientQuotasRequest = MessageValue<typeof DescribeClientQuotasRequest>;

export const DescribeClientQuotasResponse = message(
  'DescribeClientQuotasResponse',
  { versions: [0, 1], flexible: 1 },
  {
    throttleTimeMs: int32({ default: 0 }),
    errorCode: int16(),
    errorMessage: string({ nullable: '0+', default: null }),
    entries: array(
      {
        entity: array({ entityType: string(), entityName: string({ nullable: '0+' }) }),
        values: array({ key: string(), value: float64() }),
      },
      { nullable: '0+' },
    ),
  },
);
export type DescribeClientQuotasResponse = MessageInput<typeof DescribeClientQuotasResponse>;
