// A queue's settings, under the names and with the bounds of Kafka's group configs.
import type { QueueConfigChange, QueueError, QueueSetting } from '../port/index.ts';
import type { DeliveryRules } from './deliveries.ts';
import { queueError } from './errors.ts';

export type Overrides = Readonly<Record<string, string>>;

export interface Settings extends DeliveryRules {
  /** How far before the present a new partition starts: 0 for `latest`, Infinity for `earliest`. */
  readonly startAgeMs: number;
  readonly isReadCommitted: boolean;
  readonly mayRenew: boolean;
  readonly sessionTimeoutMs: number;
  readonly heartbeatIntervalMs: number;
  readonly deadLetterTopic: string | undefined;
  readonly copiesDeadRecords: boolean;
}

interface Definition extends Pick<QueueSetting, 'type' | 'defaultValue' | 'documentation'> {
  readonly expected: string;
  isValid(value: string): boolean;
}

const int = (defaultValue: number, min: number, max: number, documentation: string): Definition => ({
  type: 'int',
  defaultValue: String(defaultValue),
  documentation,
  expected: `an integer from ${min} to ${max}`,
  isValid: (value) => /^\d{1,10}$/.test(value) && Number(value) >= min && Number(value) <= max,
});

const boolean = (defaultValue: boolean, documentation: string): Definition => ({
  type: 'boolean',
  defaultValue: String(defaultValue),
  documentation,
  expected: 'true or false',
  isValid: (value) => /^(true|false)$/i.test(value),
});

export const ISOLATION_SETTING = 'share.isolation.level';

const DEFINITIONS = new Map<string, Definition>([
  [
    'errors.deadletterqueue.copy.record.enable',
    boolean(false, "Whether a dead letter includes the record's key, value and headers."),
  ],
  [
    'errors.deadletterqueue.topic.name',
    {
      type: 'string',
      defaultValue: '',
      documentation: 'The topic for rejected and exhausted records. Without one, they are discarded.',
      expected: 'empty or a topic name that starts with "dlq."',
      isValid: (value) => /^(dlq\.[\w.-]{0,245})?$/.test(value),
    },
  ],
  [
    'share.auto.offset.reset',
    {
      type: 'string',
      defaultValue: 'latest',
      documentation: 'Where the queue starts in a partition that it has not read before.',
      expected: 'latest, earliest or by_duration:PnDTnHnMnS',
      isValid: (value) => parseStartAgeMs(value) !== undefined,
    },
  ],
  ['share.delivery.count.limit', int(5, 2, 10, 'Deliveries of a record before it is given up.')],
  ['share.heartbeat.interval.ms', int(5_000, 5_000, 15_000, 'The heartbeat interval of Kafka members.')],
  [
    ISOLATION_SETTING,
    {
      type: 'string',
      defaultValue: 'read_uncommitted',
      documentation: 'Whether records of open and aborted transactions are delivered.',
      expected: 'read_committed or read_uncommitted',
      isValid: (value) => /^read_(un)?committed$/.test(value),
    },
  ],
  [
    'share.partition.max.record.locks',
    int(2_000, 100, 4_000, "How far deliveries may run ahead of a partition's oldest unfinished record."),
  ],
  ['share.record.lock.duration.ms', int(30_000, 15_000, 60_000, 'How long a member may hold a record.')],
  ['share.renew.acknowledge.enable', boolean(true, 'Whether Kafka members may renew their locks.')],
  ['share.session.timeout.ms', int(45_000, 45_000, 60_000, 'When a silent Kafka member is removed.')],
]);

const DURATION =
  /^by_duration:P(?=.)(?:(\d{1,9})D)?(?:T(?=.)(?:(\d{1,9})H)?(?:(\d{1,9})M)?(?:(\d{1,12}(?:\.\d{1,9})?)S)?)?$/i;

function parseStartAgeMs(value: string): number | undefined {
  if (value === 'latest') return 0;
  if (value === 'earliest') return Number.POSITIVE_INFINITY;
  const match = DURATION.exec(value);
  if (match === null) return undefined;
  return [86_400_000, 3_600_000, 60_000, 1000].reduce(
    (sum, ms, at) => sum + ms * Number(match[at + 1] ?? 0),
    0,
  );
}

export function changeOverrides(
  current: Overrides,
  { changes, others }: Pick<QueueConfigChange, 'changes' | 'others'>,
): { readonly overrides: Overrides } | QueueError {
  const overrides = new Map(others === 'kept' ? Object.entries(current) : []);
  for (const { name, value } of changes) {
    const definition = DEFINITIONS.get(name);
    if (value === null) overrides.delete(name);
    else if (definition === undefined)
      return queueError('invalid-config', `Unknown queue setting "${name}".`);
    else if (definition.isValid(value.trim())) overrides.set(name, value.trim());
    else
      return queueError(
        'invalid-config',
        `Setting "${name}" must be ${definition.expected}, not "${value}".`,
      );
  }
  return { overrides: Object.fromEntries(overrides) };
}

export function describeSettings(overrides: Overrides): QueueSetting[] {
  return [...DEFINITIONS].map(([name, { type, defaultValue, documentation }]) => ({
    name,
    value: overrides[name] ?? defaultValue,
    isSet: name in overrides,
    type,
    defaultValue,
    documentation,
  }));
}

export function resolveSettings(overrides: Overrides): Settings {
  const text = (name: string): string => overrides[name] ?? DEFINITIONS.get(name)!.defaultValue;
  const isOn = (name: string): boolean => text(name).toLowerCase() === 'true';
  const deadLetterTopic = text('errors.deadletterqueue.topic.name') || undefined;
  return {
    lockMs: Number(text('share.record.lock.duration.ms')),
    deliveryLimit: Number(text('share.delivery.count.limit')),
    spanMax: Number(text('share.partition.max.record.locks')),
    startAgeMs: parseStartAgeMs(text('share.auto.offset.reset')) ?? 0,
    isReadCommitted: text(ISOLATION_SETTING) === 'read_committed',
    mayRenew: isOn('share.renew.acknowledge.enable'),
    sessionTimeoutMs: Number(text('share.session.timeout.ms')),
    heartbeatIntervalMs: Number(text('share.heartbeat.interval.ms')),
    deadLetterTopic,
    hasDeadLetters: deadLetterTopic !== undefined,
    copiesDeadRecords: isOn('errors.deadletterqueue.copy.record.enable'),
  };
}
