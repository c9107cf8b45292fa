// Process-level controls exposed by the admin API. An embedded hub may lack them.
import type { Configuration } from '../../config/configuration.ts';
import type { LogLevels } from '../../logging/levels.ts';
import { AdminError } from './errors.ts';

export interface ProcessControls {
  readonly configuration?: Configuration | undefined;
  readonly levels?: LogLevels | undefined;
  readonly isDemo?: boolean;
}

/** @throws AdminError `not_found` */
export function requireConfiguration({ configuration }: ProcessControls): Configuration {
  if (configuration !== undefined) return configuration;
  throw new AdminError('not_found', 'this hub has no configuration file');
}

/** @throws AdminError `not_found` */
export function requireLogLevels({ levels }: ProcessControls): LogLevels {
  if (levels !== undefined) return levels;
  throw new AdminError('not_found', 'log levels are managed by the embedding application');
}
