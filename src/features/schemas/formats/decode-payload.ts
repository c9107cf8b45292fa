// Decodes one payload to its output. The main thread does so within small limits, and the schema worker within the full ones.

import { decodedJson, type Field, type FieldPaths, JSON_BYTES_MAX, selectFields } from './decoded-output.ts';
import { BudgetExceeded } from './limits.ts';
import type { ValueReader } from './parsed-schema.ts';
import { COMPRESSED_UUID, InflatedTooLarge, readInflated } from './sparkplug/compression.ts';
import { convertPayload, type Definitions, hasUndefinedMetric } from './sparkplug/payload.ts';

/** Limits of a quick attempt, which keep it to a few milliseconds. */
const QUICK_PAYLOAD_BYTES_MAX = 8 * 1024;
const QUICK_VALUES_MAX = 10_000;
const QUICK_JSON_BYTES_MAX = 256 * 1024;
/** Keeps a decoded value well within the worker's heap. A payload of 1 MiB can declare twice as many empty ones. */
const VALUES_MAX = 1_500_000;
const INFLATED_BYTES_MAX = 8 * 1024 * 1024;
const REASON_LENGTH_MAX = 500;

export interface DecodingJob {
  readonly payload: Uint8Array;
  readonly messageIndexes?: readonly number[] | undefined;
  /** The fields to select. Without them, the output is JSON text. */
  readonly paths: FieldPaths | undefined;
}

export type DecodingOutcome =
  | {
      readonly output: string | Field[];
      /** Whether a Sparkplug metric has neither its own name and type nor a definition. */
      readonly lacksDefinitions?: boolean;
      readonly reason?: undefined;
    }
  | {
      /** A clause that says why there is no output. */
      readonly reason: string;
      /** Whether the payload only exceeded the limits of a quick attempt. */
      readonly needsFullLimits?: boolean;
    };

const NEEDS_FULL_LIMITS = { reason: 'the value is large', needsFullLimits: true };

export function decodePayload(
  reader: Pick<ValueReader, 'decode'>,
  job: DecodingJob,
  isQuick = false,
): DecodingOutcome {
  if (isQuick && job.payload.length > QUICK_PAYLOAD_BYTES_MAX) return NEEDS_FULL_LIMITS;
  let value: unknown;
  try {
    value = reader.decode(job.payload, job.messageIndexes, isQuick ? QUICK_VALUES_MAX : VALUES_MAX);
    return { output: outputOf(value, job, isQuick) };
  } catch (error) {
    if (error instanceof BudgetExceeded && !isQuick && value === undefined)
      return { reason: `the decoded value has more than ${VALUES_MAX} fields and items` };
    return failureOf(error, isQuick);
  }
}

/** Whether the main thread may parse a Sparkplug birth message. A compressed one can be of any size. */
export function isQuickBirth(birth: Buffer): boolean {
  return birth.length <= QUICK_PAYLOAD_BYTES_MAX && !birth.includes(COMPRESSED_UUID);
}

export function decodeSparkplug(
  job: DecodingJob,
  definitions: Definitions | undefined,
  isQuick = false,
): DecodingOutcome {
  if (isQuick && job.payload.length > QUICK_PAYLOAD_BYTES_MAX) return NEEDS_FULL_LIMITS;
  try {
    const payload = readInflated(job.payload, isQuick ? QUICK_PAYLOAD_BYTES_MAX : INFLATED_BYTES_MAX);
    return {
      output: outputOf(convertPayload(payload, definitions), job, isQuick),
      lacksDefinitions: hasUndefinedMetric(payload.metrics, definitions),
    };
  } catch (error) {
    return failureOf(error, isQuick);
  }
}

function outputOf(value: unknown, { paths }: DecodingJob, isQuick: boolean): string | Field[] {
  if (paths !== undefined) return selectFields(value, paths);
  return decodedJson(value, isQuick ? QUICK_JSON_BYTES_MAX : JSON_BYTES_MAX);
}

function failureOf(error: unknown, isQuick: boolean): DecodingOutcome {
  if (error instanceof InflatedTooLarge && isQuick) return NEEDS_FULL_LIMITS;
  if (error instanceof BudgetExceeded)
    return isQuick ? NEEDS_FULL_LIMITS : { reason: 'the decoded value exceeds 8 MiB' };
  const message = error instanceof Error ? error.message : String(error);
  return { reason: message.replace(/^Cannot decode: |\.$/g, '').slice(0, REASON_LENGTH_MAX) };
}
