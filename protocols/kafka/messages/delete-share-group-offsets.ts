// DeleteShareGroupOffsets (key 92).
import { array, int16, int32, string, uuid } from '../wire/fields.ts';
import { type MessageInput, type MessageValue, message } from '../wire/message.ts';

export const DeleteShareGroupOffsetsRequest = message(
  'DeleteShareGroupOffsetsRequest',
  { versions: [0, 0], flexible: 0 },
  {
    groupId: string(),
    topics: array({ topicName: string() }),
  },
);
export type DeleteShareGroupOffsetsRequest = MessageValue<typeof DeleteShareGroupOffsetsRequest>;

export const DeleteShareGroupOffsetsResponse = message(
  'DeleteShareGroupOffsetsResponse',
  { versions: [0, 0], flexible: 0 },
  {
    throttleTimeMs: int32({ default: 0 }),
    errorCode: int16(),
    errorMessage: string({ nullable: '0+', default: null }),
    responses: array({
      topicName: string(),
      topicId: uuid(),
      errorCode: int16(),
      errorMessage: string({ nullable: '0+', default: null }),
    }),
  },
);
export type DeleteShareGroupOffsetsResponse = MessageInput<typeof DeleteShareGroupOffsetsResponse>;
