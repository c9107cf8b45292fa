// Types that several screens share, derived from the admin API's responses.
import type { SessionInfo } from '../../admin/auth/routes.ts';
import type { Overview } from '../../admin/monitoring/overview-routes.ts';
import type { RecordItem } from '../../admin/records/json.ts';

export type Role = NonNullable<SessionInfo['role']>;
export type Protocol = keyof Overview['connections'];
export type Header = RecordItem['headers'][number];
export type Encoding = Header['valueEncoding'];
export type Position = Pick<RecordItem, 'topic' | 'partition' | 'offset'>;

/** The dashboard never requests the `json` encoding, so keys and values are text. */
export interface LogRecord extends RecordItem {
  key: string | null;
  keyEncoding: Encoding;
  value: string | null;
  valueEncoding: Encoding;
}

export type EncodedValue = Pick<LogRecord, 'value' | 'valueEncoding' | 'valueBytes' | 'decodedValue'>;
