// Handles SIGTERM and SIGINT until the hub listens for them itself.
import { EXIT } from '../terminal/cli-io.ts';

function exitUnlessHandled(signal: NodeJS.Signals): void {
  if (process.listenerCount(signal) === 1) process.exit(EXIT.done);
}

/** Makes either signal end the process through its exit event, for as long as it has no other listener. */
export function exitOnEarlySignals(): void {
  for (const signal of ['SIGINT', 'SIGTERM'] as const)
    process.off(signal, exitUnlessHandled).on(signal, exitUnlessHandled);
}

// The kernel discards a signal for which process 1 has no handler. The command therefore loads this module first.
if (process.pid === 1 && process.argv[2] === 'start') exitOnEarlySignals();
