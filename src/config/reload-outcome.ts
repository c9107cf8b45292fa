// The result of a reload as JSON, for the admin API and the reload socket.
import type { ReloadResult } from './configuration.ts';
import { type ConfigIssue, formatSource } from './sources.ts';

export interface ConfigProblem {
  readonly source: string;
  readonly line: number | null;
  readonly key: string;
  readonly message: string;
  readonly hint?: string;
}

export interface ReloadOutcome {
  readonly ok: boolean;
  readonly problems: ConfigProblem[];
  readonly applied: string[];
  readonly needsRestart: string[];
  readonly unchanged: string[];
  readonly warning?: string;
}

export function toReloadOutcome(result: ReloadResult): ReloadOutcome {
  if (result.issues !== undefined) {
    const applied = [...result.applied];
    return {
      ok: false,
      problems: result.issues.map(toProblemItem),
      applied,
      needsRestart: [],
      unchanged: [],
    };
  }
  const { applied, needsRestart, unchanged, warning } = result;
  return {
    ok: true,
    problems: [],
    applied: [...applied],
    needsRestart: [...needsRestart],
    unchanged: [...unchanged],
    ...(warning && { warning }),
  };
}

function toProblemItem({ source, key, message, hint }: ConfigIssue): ConfigProblem {
  const line = source.kind === 'file' ? (source.line ?? null) : null;
  return { source: formatSource(source), line, key, message, ...(hint === undefined ? {} : { hint }) };
}
