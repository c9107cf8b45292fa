// The shape of a problem, and the input of a check.
import * as z from 'zod';
import type { Principal } from '../../../../protocols/port/index.ts';
import type { Configuration } from '../../../config/configuration.ts';
import type { AdminTarget } from '../../http/target.ts';
import type { Sample } from '../history.ts';

export const problemSchema = z
  .strictObject({
    kind: z.string().meta({ description: 'A stable identifier, such as `bridge-down`.' }),
    severity: z.enum(['error', 'warning']),
    message: z.string(),
    link: z.string().meta({ description: "The dashboard page with the details, relative to the hub's URL." }),
    nodeId: z.int().optional().meta({ description: 'In a cluster, the affected node, if there is one.' }),
  })
  .meta({ id: 'Problem', description: 'A condition that needs attention.' });

export type Problem = z.output<typeof problemSchema>;

export interface CheckContext {
  readonly target: AdminTarget;
  /** May describe the cluster. A check must hide the topics and groups that it may not describe. */
  readonly principal: Principal;
  readonly lastMinute: readonly Sample[];
  readonly configuration?: Configuration | undefined;
}

export function error(kind: string, message: string, link: string): Problem {
  return { kind, severity: 'error', message, link };
}

export function warning(kind: string, message: string, link: string): Problem {
  return { kind, severity: 'warning', message, link };
}

export function pageLink(screen: string, params?: Record<string, string>): string {
  return params === undefined ? `#/${screen}` : `#/${screen}?${new URLSearchParams(params)}`;
}
