// The state of continuous backup, as the admin API reports it.
import * as z from 'zod';

export const backupStatusSchema = z.object({
  state: z.enum(['off', 'standby', 'starting', 'ok', 'failing', 'incomplete', 'trial']).meta({
    description:
      '`off`: `backup.url` is not set. `standby`: another node takes the points. `starting`: the first attempt is running. `failing`: the last attempt failed, or the target has gone. `incomplete`: the last point lacks the newest records of unavailable partitions. `trial`: the hub was restored with `--trial`.',
  }),
  coordinator: z.int().optional().meta({ description: 'On standby, the node that takes the points.' }),
  url: z.string().optional(),
  isEncrypted: z.boolean().optional(),
  intervalMs: z.number().optional(),
  keepMs: z.number().optional(),
  generation: z.string().optional(),
  lastPoint: z
    .object({ id: z.string(), timeMs: z.number(), logBytes: z.number() })
    .optional()
    .meta({ description: 'The newest restore point, and the uncompressed size of its logs.' }),
  oldestPointTimeMs: z.number().optional().meta({ description: 'The oldest time that can be restored.' }),
  ageMs: z.number().optional().meta({
    description:
      'Time since the hub last equalled its newest point, or since backups began if it has none. It stays low while the hub is idle. A node on standby learns it from the coordinator at least once a minute.',
  }),
  isOverdue: z.boolean().meta({ description: 'Whether `ageMs` exceeds three intervals plus five minutes.' }),
  error: z.string().optional().meta({ description: 'Why the last attempt failed or was incomplete.' }),
  warning: z.string().optional().meta({ description: 'A risk or loss that does not stop backups.' }),
  storedBytes: z
    .number()
    .optional()
    .meta({ description: "The generation's approximate size in the target." }),
  pauseMs: z.number().optional().meta({ description: 'How long appends waited for the last capture.' }),
  points: z.number().meta({ description: 'Points written since this node started.' }),
  failures: z.number(),
  uploadedBytes: z.number(),
  missedOffsets: z.number().meta({ description: 'Offsets that the hub deleted before any point held them.' }),
  checkedBytes: z.number().optional().meta({ description: 'Bytes downloaded to check the target.' }),
  repairedObjects: z
    .number()
    .optional()
    .meta({ description: 'Damaged objects whose content was uploaded again.' }),
});

export const keptPointSchema = z.object({
  id: z.string(),
  timeMs: z.number().meta({ description: 'Earlier than the request if the hub has not changed since.' }),
  isComplete: z.boolean().meta({ description: 'False if a partition was unavailable.' }),
});

export type KeptPoint = z.infer<typeof keptPointSchema>;
export type BackupStatus = z.infer<typeof backupStatusSchema>;
export type BackupCounters = Record<
  'points' | 'failures' | 'uploadedBytes' | 'missedOffsets' | 'checkedBytes' | 'repairedObjects',
  number
>;
export type TakerStatus = Omit<BackupStatus, keyof BackupCounters>;
