// SaslAuthenticate carries one step of a SASL exchange. The connection closes after an error.

import { type Api, CLOSE_CONNECTION, defineApi } from '../api.ts';
import { ERROR_CODES } from '../error-codes.ts';
import { SaslAuthenticateRequest, SaslAuthenticateResponse } from '../messages/sasl-authenticate.ts';

export const saslAuthenticate = defineApi({
  key: 36,
  name: 'SaslAuthenticate',
  min: 0,
  max: 2,
  isPartOfLogin: true,
  request: SaslAuthenticateRequest,
  response: SaslAuthenticateResponse,
  handle: async ({ authBytes }, call) => (await call.authentication.step(authBytes)) ?? CLOSE_CONNECTION,
});

/** Handles a SASL message sent after SaslHandshake version 0. Such frames have no header and cannot carry an error. */
export const rawSaslToken: Api = {
  ...saslAuthenticate,
  async handle(reader, call) {
    const result = await call.authentication.step(reader.slice(reader.remaining));
    return {
      deferred: undefined,
      write(writer) {
        if (result?.errorCode !== ERROR_CODES.NONE) return CLOSE_CONNECTION;
        writer.int32(result.authBytes.length);
        writer.raw(result.authBytes);
        return undefined;
      },
    };
  },
};
