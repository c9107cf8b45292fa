import { EVENTS, LOGGERS } from '../logging/events.ts';
import { outputOption } from './arguments.ts';
import type { CommandLine } from './subcommands.ts';
import { EXIT } from './terminal/cli-io.ts';

const EXAMPLES = `
Examples:
  polylog explain log.tail-cut     one event
  polylog explain bridge           the events that mention bridges
  polylog explain --output json    all events
`;

export function addExplainCommand({ program, io, finish }: CommandLine): void {
  program
    .command('explain')
    .description('show the meaning of log events')
    .argument('[text]', "an event's name, or text to find in the names and meanings")
    .addOption(outputOption('text'))
    .addHelpText('after', EXAMPLES)
    .action((text: string | undefined, { output }: { readonly output: string }) => {
      const wanted = (text ?? '').trim().toLowerCase();
      const events = LOGGERS.flatMap((logger) =>
        Object.entries(EVENTS[logger]).map(([event, meaning]) => ({ event, logger, meaning })),
      ).filter(({ event, meaning }) => `${event} ${meaning}`.toLowerCase().includes(wanted));
      for (const found of events) {
        const { event, logger, meaning } = found;
        io.out(`${output === 'json' ? JSON.stringify(found) : `${event} (${logger}): ${meaning}`}\n`);
      }
      if (events.length > 0) return;
      io.err(`error: no log event mentions ${JSON.stringify(text)}. Run polylog explain to list them all.\n`);
      finish(EXIT.failed);
    });
}
