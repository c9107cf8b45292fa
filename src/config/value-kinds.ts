// zod schemas for durations, sizes and addresses.
import * as z from 'zod';
import { parseAddress } from './address.ts';
import {
  DURATION_EXAMPLES,
  formatDuration,
  formatSize,
  parseDuration,
  parseSize,
  SIZE_EXAMPLES,
} from './units.ts';

declare module 'zod' {
  /** Read by schema-tree.ts. */
  interface GlobalMeta {
    /** The type name shown in messages and in the reference table. */
    form?: string;
    /** Set if a change requires a restart. */
    restart?: true;
    /** Set if the value must never be displayed. */
    secret?: true;
  }
}

const quantity =
  (form: string, examples: string, parse: typeof parseSize, format: typeof formatSize) =>
  (min: number, max: number) =>
    z
      .string()
      .transform((text, context) => {
        const value = parse(text);
        if (value !== undefined && value >= min && value <= max) return value;
        const message =
          value === undefined
            ? `must be a ${form} such as ${examples}, not "${text}"`
            : `must be from ${format(min)} to ${format(max)}, not "${text}"`;
        context.issues.push({ code: 'custom', message, input: text });
        return z.NEVER;
      })
      .meta({ form });

/** Bounds and result are in milliseconds. */
export const duration = quantity('duration', DURATION_EXAMPLES, parseDuration, formatDuration);
/** Bounds and result are in bytes. */
export const size = quantity('size', SIZE_EXAMPLES, parseSize, formatSize);

export const address = (form: string, hint: string) =>
  z
    .string()
    .transform((text, context) => {
      const parsed = parseAddress(text);
      if (parsed) return parsed;
      const message = `must be ${form}, not "${text}"`;
      context.issues.push({ code: 'custom', message, input: text, params: { hint } });
      return z.NEVER;
    })
    .meta({ form: 'host:port' });

/** The configuration is parsed rarely, so compiling a parser would cost more time than it saves. */
export const NO_JIT = { jitless: true } as const;

export const MIB = 1024 ** 2;
export const GIB = 1024 ** 3;
export const DAY_MS = 86_400_000;
