// Finds the users on whose behalf a record of the sessions topic can act.

import type { StoredPrincipals } from '../../../access/principals.ts';
import { decodeHolder } from './holder-record.ts';
import { decodeSession, RECORD_KIND, SESSIONS_TOPIC } from './session-records.ts';
import { decodeWillRecord } from './will-record.ts';

export const STORED_PRINCIPALS: StoredPrincipals = {
  topic: SESSIONS_TOPIC,
  namesIn([kind], value) {
    if (kind === RECORD_KIND.HOLDER) return [decodeHolder(value).user.name];
    if (kind === RECORD_KIND.WILL) return [decodeWillRecord(value).will.principal?.name];
    if (kind !== RECORD_KIND.SESSION) return [];
    const { owner, will } = decodeSession(value).session;
    return [owner?.name, will?.principal?.name];
  },
};
