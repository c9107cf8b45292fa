// ApiVersions. An unsupported version gets a version 0 response with UNSUPPORTED_VERSION and the API list, so that the
// client can retry (KIP-511). The response header is always version 0.

import { type Api, type Call, defineApi, type KafkaContext, type WritableOutcome } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { ApiVersionsRequest, ApiVersionsResponse } from '../messages/api-versions.ts';
import { writeResponseFrame } from '../wire/headers.ts';

const CLIENT_NAME_VERSION_MIN = 3;
/** KIP-511: letters and digits, with dots and dashes inside. */
const CLIENT_NAME_PATTERN = /^[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?$/;

export const apiVersions = defineApi({
  key: 18,
  name: 'ApiVersions',
  min: 0,
  max: 4,
  isPartOfLogin: true,
  request: ApiVersionsRequest,
  response: ApiVersionsResponse,
  handle(request, call): ApiVersionsResponse {
    const { clientSoftwareName, clientSoftwareVersion } = request;
    const hasClientName = call.version >= CLIENT_NAME_VERSION_MIN;
    if (
      hasClientName &&
      !(CLIENT_NAME_PATTERN.test(clientSoftwareName) && CLIENT_NAME_PATTERN.test(clientSoftwareVersion))
    )
      return { errorCode: ERROR_CODES.INVALID_REQUEST, apiKeys: [] };
    return respond(call.kafka, call.version, ERROR_CODES.NONE);
  },
  handleUnsupportedVersion,
});

function handleUnsupportedVersion({ kafka }: Call): WritableOutcome {
  const response = respond(kafka, 0, ERROR_CODES.UNSUPPORTED_VERSION);
  return {
    deferred: undefined,
    write(writer, correlationId) {
      writeResponseFrame(writer, correlationId, ApiVersionsResponse, 0, response);
      return undefined;
    },
  };
}

/** Clients need these finalized features for the consumer protocol (KIP-848), share groups (KIP-932) and KIP-890. */
const FEATURES: readonly { readonly name: string; readonly level: number }[] = [
  { name: 'group.version', level: 1 },
  { name: 'share.version', level: 2 },
  { name: 'transaction.version', level: 2 },
];
const FEATURES_EPOCH = 1;
/** Older clients cannot parse a minimum feature level of 0. */
const ZERO_LEVEL_VERSION_MIN = 4;

function respond({ apis }: KafkaContext, version: number, errorCode: ErrorCode): ApiVersionsResponse {
  const minVersion = version >= ZERO_LEVEL_VERSION_MIN ? 0 : 1;
  return {
    errorCode,
    apiKeys: advertisedVersions(apis),
    supportedFeatures: FEATURES.map(({ name, level }) => ({ name, minVersion, maxVersion: level })),
    finalizedFeaturesEpoch: FEATURES_EPOCH,
    finalizedFeatures: FEATURES.map(({ name, level }) => ({
      name,
      minVersionLevel: level,
      maxVersionLevel: level,
    })),
  };
}

/** One version range per key, including the advertised-only Produce 0–2. */
function advertisedVersions(apis: readonly Api[]): ApiVersionsResponse['apiKeys'] {
  const ranges = new Map<number, { apiKey: number; minVersion: number; maxVersion: number }>();
  for (const { key, min, max } of apis) {
    const range = ranges.get(key);
    ranges.set(key, {
      apiKey: key,
      minVersion: Math.min(min, range?.minVersion ?? min),
      maxVersion: Math.max(max, range?.maxVersion ?? max),
    });
  }
  return [...ranges.values()].sort((a, b) => a.apiKey - b.apiKey);
}
