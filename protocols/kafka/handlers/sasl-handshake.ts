// SaslHandshake selects the mechanism. Raw tokens follow version 0, and SaslAuthenticate follows version 1 (KIP-152).

import { defineApi } from '../api.ts';
import { SaslHandshakeRequest, SaslHandshakeResponse } from '../messages/sasl-handshake.ts';
import { SASL_NAMES } from '../security/mechanisms.ts';

export const saslHandshake = defineApi({
  key: 17,
  name: 'SaslHandshake',
  min: 0,
  max: 1,
  isPartOfLogin: true,
  request: SaslHandshakeRequest,
  response: SaslHandshakeResponse,
  handle: ({ mechanism }, { authentication, version, clientId }) => ({
    errorCode: authentication.handshake(mechanism, version === 0, clientId),
    mechanisms: authentication.mechanisms.map((enabled) => SASL_NAMES[enabled]),
  }),
});
