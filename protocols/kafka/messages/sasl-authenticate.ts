// SaslAuthenticate (key 36).

import { bytes, int16, int64, string } from '../wire/fields.ts';
import { type MessageInput, type MessageValue, message } from '../wire/message.ts';

export const SaslAuthenticateRequest = message(
  'SaslAuthenticateRequest',
  { versions: [0, 2], flexible: 2 },
  {
    authBytes: bytes(),
  },
);
export type SaslAuthenticateRequest = MessageValue<typeof SaslAuthenticateRequest>;

export const SaslAuthenticateResponse = message(
  'SaslAuthenticateResponse',
  { versions: [0, 2], flexible: 2 },
  {
    errorCode: int16(),
    errorMessage: string({ nullable: '0+' }),
    authBytes: bytes(),
    sessionLifetimeMs: int64({ versions: '1+', default: 0, ignorable: true }),
  },
);
export type SaslAuthenticateResponse = MessageInput<typeof SaslAuthenticateResponse>;
