// AlterReplicaLogDirs (key 34).

import { array, int16, int32, string } from '../wire/fields.ts';
import { type MessageInput, type MessageValue, message } from '../wire/message.ts';

export const AlterReplicaLogDirsRequest = message(
  'AlterReplicaLogDirsRequest',
  { versions: [1, 2], flexible: 2 },
  {
    dirs: array({ path: string(), topics: array({ name: string(), partitions: array(int32()) }) }),
  },
);
export type AlterReplicaLogDirsRequest = MessageValue<typeof AlterReplicaLogDirsRequest>;

export const AlterReplicaLogDirsResponse = message(
  'AlterReplicaLogDirsResponse',
  { versions: [1, 2], flexible: 2 },
  {
    throttleTimeMs: int32({ default: 0 }),
    results: array({
      topicName: string(),
      partitions: array({ partitionIndex: int32(), errorCode: int16() }),
    }),
  },
);
export type AlterReplicaLogDirsResponse = MessageInput<typeof AlterReplicaLogDirsResponse>;
