// The fields that a query can select.
export { parseField } from '../../protocols/records/field-path.ts';

/** Selects the value itself. */
export const WHOLE_VALUE = '';
/** Selects every field that is a number, or else the value itself. It cannot be combined with other fields. */
export const ALL_FIELDS = '*';

/** The number of fields that a request to the series API may name. */
export const NAMED_FIELDS_MAX = 16;

/** Limits of {@link ALL_FIELDS}, per value. */
export const FIELDS_MAX = 1000;
export const DEPTH_MAX = 8;
export const FIELD_LENGTH_MAX = 256;
