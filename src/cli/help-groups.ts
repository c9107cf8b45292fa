// The headings of `polylog --help`.
import { type Command, Help } from 'commander';

/** In the order of display. Any other command comes last, under {@link OTHER}. */
const GROUPS: Readonly<Record<string, string>> = {
  'Setting up and running a hub:': 'init start check reload status health explain',
  'Devices and MQTT:': 'devices pub sub last series retained clients sessions mapping bridges',
  'Topics and records:':
    'topics produce consume tail offsets groups queues transactions delayed schemas sinks',
  'Security:': 'users access quotas',
  'Backups and storage:': 'backup backups restore import volumes scrub log clock',
  'Clusters:': 'cluster nodes partitions',
};
const OTHER = 'Other commands:';

export function groupCommands(program: Command): void {
  const { visibleCommands } = Help.prototype;
  const order = Object.values(GROUPS).join(' ').split(' ');
  const rank = (command: Command): number =>
    order.includes(command.name()) ? order.indexOf(command.name()) : order.length;
  const headingOf = (command: Command): string =>
    Object.keys(GROUPS).find((heading) => GROUPS[heading]!.split(' ').includes(command.name())) ?? OTHER;
  for (const command of visibleCommands.call(new Help(), program)) command.helpGroup(headingOf(command));
  program.configureHelp({
    visibleCommands: (command) => visibleCommands.call(new Help(), command).sort((a, b) => rank(a) - rank(b)),
    // Commander would order the headings by the definitions of their commands.
    groupItems: (_unsorted, visible, heading) => Help.prototype.groupItems(visible, visible, heading),
  });
}
