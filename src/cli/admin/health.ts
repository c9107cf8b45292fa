import type { Liveness, Readiness } from '../../admin/node/health.ts';
import type { AdminOptions } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { addAdminCommand, adminAction, type CommandLine, print } from '../subcommands.ts';

const EXAMPLES = `
Examples:
  polylog health && echo healthy
  polylog health --admin http://gateway.lan:9640
`;

export function addHealthCommand(cli: CommandLine): void {
  addAdminCommand(cli.program, 'health', 'exit with code 0 if the hub is ready', EXAMPLES)
    .option(
      '--live',
      'succeed while the hub accepts clients, even with low disk space or a corrupt partition',
    )
    .action(
      adminAction(cli, async (admin, options: AdminOptions & { readonly live?: boolean }) => {
        if (options.live === true) {
          const liveness = await admin.request<Liveness>('GET', '/health/live');
          print(cli.io, options, liveness, () => 'live\n');
          return;
        }
        const response = await admin.request<Readiness>('GET', '/health/ready');
        if (!response.ready) throw new CommandError('the hub is not ready');
        print(cli.io, options, response, () => 'ready\n');
      }),
    );
}
