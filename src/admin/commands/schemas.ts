// The requests and responses of the command routes.
import * as z from 'zod';
import { isReceiptId, RECEIPT_ID_FORM } from '../../../protocols/mapping/receipts.ts';
import { EXPIRY_SECONDS_MAX } from '../../../protocols/records/expiry-header.ts';
import { textEncoding } from '../http/byte-text.ts';
import { count, integerQuery, milliseconds } from '../http/schemas.ts';
import { outcomeSchema, STATES } from './tally.ts';

const WAIT_MS_MAX = 300_000;
const MISSING_MAX = 100_000;
export const MISSING_DEFAULT = 100;

const WAIT = { description: 'How long to wait until every device has an outcome. Default: 0.' };
const MISSING = { description: `The most devices to list in \`missing\`. Default: ${MISSING_DEFAULT}.` };

const id = z
  .string()
  .refine((text) => {
    const bytes = Buffer.from(text);
    return bytes.toString() === text && isReceiptId(bytes, 0, bytes.length);
  }, `must be ${RECEIPT_ID_FORM}`)
  // URLs cannot have these as a path segment.
  .refine((text) => text !== '.' && text !== '..', 'must not be "." or ".."');

const to = z
  .string()
  .max(1024)
  .regex(/^[^/+#]+$/, 'must be the name of a device, @all or @GROUP, without / + or #');

export const newCommandSchema = z
  .strictObject({
    to: to.meta({ description: 'The name of a device, `@all` or `@GROUP`.' }),
    subtopic: z
      .string()
      .max(1024)
      .regex(/^[^+#]+$/, 'must be one or more topic levels, without + or #')
      .optional()
      .meta({ description: "The levels that follow the target's name in the MQTT topic." }),
    payload: z.string(),
    payloadEncoding: textEncoding.optional().meta({ description: 'Default: utf8.' }),
    expirySeconds: z.int().min(1).max(EXPIRY_SECONDS_MAX).optional(),
    id: id.optional().meta({
      description:
        "For 10 minutes, the same user's request with the same ID, target and subtopic sends nothing. Default: a new UUID.",
    }),
    waitMs: z.int().min(0).max(WAIT_MS_MAX).optional().meta(WAIT),
    missingMax: z.int().min(0).max(MISSING_MAX).optional().meta(MISSING),
  })
  .meta({
    id: 'NewCommand',
    description: 'A command to send at QoS 1.',
    examples: [{ to: 'pump-7', payload: 'stop', id: 'order-81', waitMs: 30_000 }],
  });

export const commandParams = z.strictObject({
  id: id.meta({ description: "The command's ID, percent-encoded." }),
});

export const commandQuery = z.strictObject({
  to: to.optional().meta({
    description:
      'The target. It finds an old command with an ID of your own, and tells apart commands with one ID.',
  }),
  mqttTopic: z
    .string()
    .max(4096)
    .regex(/^[^+#]+$/, 'must be an MQTT topic')
    .optional()
    .meta({ description: 'Like `to`, for the exact topic.' }),
  waitMs: integerQuery(0, WAIT_MS_MAX, WAIT.description),
  missingMax: integerQuery(0, MISSING_MAX, MISSING.description),
});

export const statusSchema = z
  .strictObject({
    id: z.string(),
    to: z.string(),
    mqttTopic: z.string(),
    topic: z.string().meta({ description: 'The Kafka topic.' }),
    partition: count,
    offset: count,
    timestampMs: milliseconds,
    expiresAtMs: milliseconds.nullable(),
    duplicate: z
      .boolean()
      .optional()
      .meta({ description: 'On sending: whether an earlier request stored the command.' }),
    state: z.enum(STATES).meta({
      description:
        '`waiting` while any device has no outcome, then `dropped` if any lacks the command, and `sent` if any was sent it at QoS 0, which it does not confirm.',
    }),
    counts: z.strictObject({
      acknowledged: count,
      sent: count,
      refused: count,
      dropped: count,
      waiting: count,
    }),
    receipt: outcomeSchema
      .nullable()
      .meta({ description: 'Null for a group, and while the device has none.' }),
    missing: z
      .array(outcomeSchema)
      .meta({ description: 'The devices that are not known to have the command, by name.' }),
    partial: z.boolean().meta({
      description:
        'Whether receipts were deleted or could not all be read, so that `waiting` may be too high.',
    }),
  })
  .meta({ id: 'Command', description: 'A stored command and its outcomes.' });

export type NewCommandBody = z.output<typeof newCommandSchema>;
export type CommandStatus = z.output<typeof statusSchema>;
