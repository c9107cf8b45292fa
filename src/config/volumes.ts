// The `[[volume]]` sections: their schema, rules and resolved form.
import path from 'node:path';
import * as z from 'zod';
import { VOLUME_NAME } from './definitions/topic-configs.ts';
import type { RuleViolation } from './rule-violation.ts';
import { GIB, MIB, size } from './value-kinds.ts';

export const VOLUMES_MAX = 64;

export const volumeSchema = z.strictObject({
  name: z
    .string()
    .regex(VOLUME_NAME, 'must be 1 to 64 lower-case letters, digits and inner hyphens')
    .refine((name) => name !== 'default', 'must not be "default", which names the data directory')
    .meta({
      description:
        'Name of a [pool volume](../operations/volumes.md), by which the topic config `polylog.volumes` and moves refer to it.',
    }),
  path: z.string().min(1).meta({
    restart: true,
    description: 'Directory of the volume. It must exist, and be empty when it is first used.',
    form: 'path',
  }),
  default: z.boolean().prefault(false).meta({
    description:
      'Takes the new partitions of topics without `polylog.volumes`, in place of the data directory.',
  }),
  cordoned: z.boolean().prefault(false).meta({
    description: 'Takes no new partitions and no moves. Its partitions keep working.',
  }),
  disk_reserve_size: size(0, 64 * 1024 * GIB)
    .optional()
    .meta({
      restart: true,
      description:
        'Appends to its partitions are rejected while its free space is below this size. Unset: `storage.disk_reserve_size`.',
    }),
  retention_size: size(MIB, 1024 * 1024 * GIB)
    .optional()
    .meta({ description: 'Like `storage.retention_size`, for the logs on this volume. Unset: no limit.' }),
});

export type ValidatedVolume = z.output<typeof volumeSchema>;

export function resolveVolume(volume: ValidatedVolume, reserveBytes: number, workingDirectory: string) {
  return {
    name: volume.name,
    path: path.resolve(workingDirectory, volume.path),
    isDefault: volume.default,
    isCordoned: volume.cordoned,
    reserveBytes: volume.disk_reserve_size ?? reserveBytes,
    retentionBytes: volume.retention_size,
  };
}

/** Finds volumes that are, contain or lie in another log directory. @param others absolute paths by their keys */
export function* overlappingVolumes(
  volumes: readonly { readonly name: string; readonly path: string }[],
  others: Readonly<Record<string, string | undefined>>,
): Generator<RuleViolation> {
  const contains = (outer: string, inner: string) =>
    path.join(inner, path.sep).startsWith(path.join(outer, path.sep));
  const seen = Object.entries(others);
  for (const [index, volume] of volumes.entries()) {
    const clash = seen.find(
      ([, other]) => other && (contains(other, volume.path) || contains(volume.path, other)),
    );
    if (clash !== undefined)
      yield {
        path: ['volume', index, 'path'],
        message: `overlaps with ${clash[0]} (${clash[1]})`,
        hint: 'give each volume a directory of its own',
      };
    seen.push([`volume "${volume.name}"`, volume.path]);
  }
}
