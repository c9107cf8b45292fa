// Finds a device's limit among the patterns of `mqtt.silent_after`.
import type { SilenceLimit } from '../../../port/index.ts';

/** A name takes precedence over every prefix. The function returns undefined for a device that is never silent. */
export function limitFinder(limits: readonly SilenceLimit[]): (name: string) => number | undefined {
  const byPattern = new Map(limits.map((limit) => [limit.pattern, limit]));
  const prefixes = limits.filter(({ pattern }) => pattern.endsWith('*'));
  const lengths = [...new Set(prefixes.map(({ pattern }) => pattern.length - 1))].sort((a, b) => b - a);
  return (name) => {
    let limit = byPattern.get(name);
    for (const length of lengths) limit ??= byPattern.get(`${name.slice(0, length)}*`);
    return limit?.limitMs;
  };
}
