// A hub's outputs are its bridges, its sinks and its backup. A restored copy would take them over, unless it is a trial.
import * as z from 'zod';
import type { BrokerConfig } from '../config/broker-config.ts';
import type { BackupDescription } from './format.ts';

/** An entry that a backup adds to the metadata, because a restore has no configuration. */
export const OUTPUTS_KEY = 'backup-outputs';

export const TRIAL_NOTICE =
  'This hub was restored as a trial, so it runs no bridge, sink or backup, and retention deletes nothing. To end the trial, stop the hub and run `polylog backups end-trial DIRECTORY`.';

type Metadata = BackupDescription['metadata'];

export function withoutOutputs({ backup: _, ...config }: BrokerConfig): BrokerConfig {
  return { ...config, sinks: [], mqtt: { ...config.mqtt, bridges: [] } };
}

export function outputNames({ mqtt: { bridges = [] }, sinks = [], backup }: BrokerConfig): string[] {
  return [
    ...bridges.map(({ name }) => `bridge "${name}"`),
    ...sinks.map(({ name }) => `sink "${name}"`),
    ...(backup === undefined ? [] : ['the backup target']),
  ];
}

export function withOutputNames<Description extends { readonly metadata: Metadata }>(
  description: Description,
  names: readonly string[],
): Description {
  const others = description.metadata.filter(({ key }) => key !== OUTPUTS_KEY);
  return { ...description, metadata: [...others, { key: OUTPUTS_KEY, value: names }] };
}

/** Undefined if the backup lacks the entry. */
export function readOutputNames(metadata: Metadata): string[] | undefined {
  return z.array(z.string()).safeParse(metadata.find(({ key }) => key === OUTPUTS_KEY)?.value).data;
}
