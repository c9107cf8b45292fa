// Shared options and value parsers.
import { InvalidArgumentError, Option } from 'commander';

export function parseInteger(text: string): number {
  if (!/^\d{1,10}$/.test(text))
    throw new InvalidArgumentError('It must be a non-negative integer of at most 10 digits.');
  return Number(text);
}

export function parsePositiveInteger(text: string): number {
  const value = parseInteger(text);
  if (value === 0) throw new InvalidArgumentError('It must be 1 or more.');
  return value;
}

/** Collects the values of a repeatable option. */
export function collect(value: string, previous: readonly string[] = []): readonly string[] {
  return [...previous, value];
}

export function outputOption(defaultFormat: 'table' | 'text'): Option {
  return new Option('-o, --output <format>', 'output format')
    .choices([defaultFormat, 'json'])
    .default(defaultFormat);
}
