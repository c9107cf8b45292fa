// Alternative spellings that are derived from the finished command tree, so that every command has them.
import type { Command } from 'commander';

/** Matches `topics`, but not `access`, `status` or `series`. */
const PLURAL = /(?<![su]|ie)s$/;

/** Adds the singular of each plural command name, and `--json` to each command that has `--output json`. */
export function addAliases(command: Command): void {
  const takenNames = command.commands.flatMap((child) => [child.name(), ...child.aliases()]);
  for (const child of command.commands) {
    const isNoun = command.parent === null || child.commands.length > 0;
    const singular = child.name().slice(0, -1);
    if (isNoun && PLURAL.test(child.name()) && !takenNames.includes(singular)) child.alias(singular);
    addJsonOption(child);
    addAliases(child);
  }
}

/** A command's own `--json` is kept: that of `produce` describes the input. */
function addJsonOption(command: Command): void {
  const optionNamed = (name: string) => command.options.find(({ long }) => long === name);
  if (!optionNamed('--output')?.argChoices?.includes('json') || optionNamed('--json') !== undefined) return;
  command.option('--json', 'same as --output json');
  command.on('option:json', () => command.setOptionValueWithSource('output', 'json', 'cli'));
}
