// ShareGroupDescribe (key 77).
import { array, boolean, int16, int32, string, struct, uuid } from '../wire/fields.ts';
import { type MessageInput, type MessageValue, message } from '../wire/message.ts';

export const ShareGroupDescribeRequest = message(
  'ShareGroupDescribeRequest',
  { versions: [1, 1], flexible: 0 },
  {
    groupIds: array(string()),
    includeAuthorizedOperations: boolean(),
  },
);
export type ShareGroupDescribeRequest = MessageValue<typeof ShareGroupDescribeRequest>;

export const ShareGroupDescribeResponse = message(
  'ShareGroupDescribeResponse',
  { versions: [1, 1], flexible: 0 },
  {
    throttleTimeMs: int32({ default: 0 }),
    groups: array({
      errorCode: int16(),
      errorMessage: string({ nullable: '0+', default: null }),
      groupId: string(),
      groupState: string(),
      groupEpoch: int32(),
      assignmentEpoch: int32(),
      assignorName: string(),
      members: array({
        memberId: string(),
        rackId: string({ nullable: '0+', default: null }),
        memberEpoch: int32(),
        clientId: string(),
        clientHost: string(),
        subscribedTopicNames: array(string()),
        assignment: struct({
          topicPartitions: array({ topicId: uuid(), topicName: string(), partitions: array(int32()) }),
        }),
      }),
      authorizedOperations: int32({ default: -2_147_483_648 }),
    }),
  },
);
export type ShareGroupDescribeResponse = MessageInput<typeof ShareGroupDescribeResponse>;
