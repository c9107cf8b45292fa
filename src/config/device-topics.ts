// The `[device_topics]` section: its schema and cross-field rules.
import { isDeepStrictEqual } from 'node:util';
import * as z from 'zod';
import { templateProblems } from '../../protocols/mapping/device-templates.ts';
import { DEFAULT_TEMPLATES } from '../../protocols/mapping/device-topics.ts';
import { isTopicFilter } from '../../protocols/mapping/topic-filter.ts';
import type { DeviceRole, DeviceTemplates } from '../../protocols/port/index.ts';
import { mqttSchema } from './mqtt-schema.ts';
import type { RuleViolation } from './rule-violation.ts';
import type { RawTable } from './sources.ts';
import { NO_JIT } from './value-kinds.ts';

export const TEMPLATES_MAX = 16;
export const TEMPLATE_LENGTH_MAX = 256;

const templates = (role: DeviceRole, countMin: number, description: string) =>
  z
    .array(z.string().min(1).max(TEMPLATE_LENGTH_MAX))
    .min(countMin)
    .max(TEMPLATES_MAX)
    .prefault([...DEFAULT_TEMPLATES[role]])
    .meta({ description, form: 'list of templates' });

export const deviceTopicsSchema = z
  .strictObject({
    readings: templates('readings', 1, 'Topics on which a device publishes its readings.'),
    status: templates('status', 0, 'Topics of its status. They are cleared when the device is removed.'),
    commands: templates('commands', 1, 'Topics of its commands, which wait from `polylog devices add` on.'),
    broadcasts: templates('broadcasts', 0, 'Topics of the commands for all devices. They have no `{user}`.'),
    ignored_denials: z
      .array(z.string().max(TEMPLATE_LENGTH_MAX).refine(isTopicFilter, 'must be an MQTT topic filter'))
      .max(TEMPLATES_MAX)
      .optional()
      .meta({
        description:
          'Topics that a firmware tries by default and does not need. The rules still deny them, but `polylog status` does not report that for an added device. It always reports a command that has a payload.',
        form: 'list of templates',
      }),
  })
  .prefault({});

/** Undefined for the defaults, which a cluster's stored settings omit. */
export function resolveDeviceTopics({
  ignored_denials: ignoredDenials,
  ...roles
}: z.output<typeof deviceTopicsSchema>): DeviceTemplates | undefined {
  const resolved = { ...roles, ...(ignoredDenials && { ignoredDenials }) };
  return isDeepStrictEqual(resolved, DEFAULT_TEMPLATES) ? undefined : resolved;
}

export function* deviceTopicRules(values: RawTable): Generator<RuleViolation> {
  const section = deviceTopicsSchema.safeParse(values['device_topics'], NO_JIT).data;
  if (values['device_topics'] === undefined || section === undefined) return;
  const mqtt = mqttSchema.safeParse(values['mqtt'], NO_JIT).data;
  const hubTopics = [mqtt?.receipts_topic, mqtt?.client_events_topic].filter((name) => name !== undefined);
  for (const { role, message } of templateProblems(section, hubTopics))
    yield { path: ['device_topics', role], message };
}
