// The reasons why a message's readings can be left out. Each is counted in buckets like a field, so that the cache, the
// range and the access rules apply to it.
import { DEPTH_MAX, FIELD_LENGTH_MAX, FIELDS_MAX } from './fields.ts';

export const OMISSIONS = {
  fields: `has more than ${FIELDS_MAX} numeric fields, more than ${DEPTH_MAX} levels or a field longer than ${FIELD_LENGTH_MAX} characters; select fields by name`,
  size: 'is too large to be read; the limit is 1 MiB, or 8 MiB when decoded',
  late: "has a reading whose time is invalid or too old; check the device's clock, and `time`, `time_zone` and `lateness` under [[readings]]",
  name: 'has a reading without a name; check `name` under [[readings]]',
  birth:
    'has Sparkplug metrics whose birth message is missing or not yet indexed; retry, or request a rebirth',
} as const;

export type Omission = keyof typeof OMISSIONS;

export function describeOmission(topic: string, omission: Omission): string {
  return `a message on ${JSON.stringify(topic)} ${OMISSIONS[omission]}`;
}

/** Whether the readings break their rule. For every other reason, a valid reading may be missing. */
export function isInvalidReading(reason: string): boolean {
  return reason === 'late' || reason === 'name';
}

/** No valid field starts with a dot. */
export function omissionField(omission: Omission): string {
  return `.${omission}`;
}

export function omissionOf(field: string): Omission | undefined {
  return field.startsWith('.') ? (field.slice(1) as Omission) : undefined;
}
