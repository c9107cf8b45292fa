// SaslHandshake (key 17).

import { array, int16, string } from '../wire/fields.ts';
import { type MessageInput, type MessageValue, message } from '../wire/message.ts';

export const SaslHandshakeRequest = message(
  'SaslHandshakeRequest',
  { versions: [0, 1] },
  {
    mechanism: string(),
  },
);
export type SaslHandshakeRequest = MessageValue<typeof SaslHandshakeRequest>;

export const SaslHandshakeResponse = message(
  'SaslHandshakeResponse',
  { versions: [0, 1] },
  {
    errorCode: int16(),
    mechanisms: array(string()),
  },
);
export type SaslHandshakeResponse = MessageInput<typeof SaslHandshakeResponse>;
